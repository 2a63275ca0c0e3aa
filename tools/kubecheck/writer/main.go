// Command writer is the load of package kubecheck, and runs in a pod.
//
//	writer put PREFIX    writes new keys until its input ends, and prints "ok KEY" or "failed ERROR" for each
//	writer resolve HOST  prints the address that the pod's DNS returns
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"time"

	"trivet/client"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: writer put PREFIX | resolve HOST")
	}
	if os.Args[1] == "resolve" {
		addresses, _ := net.LookupHost(os.Args[2]) // a pod has no address while it restarts
		fmt.Println(addresses)
	} else if err := put(os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func put(prefix string) error {
	cfg, err := client.ConfigFromEnv()
	if err != nil {
		return err
	}
	c, err := client.Open(context.Background(), cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	running, stop := context.WithTimeout(context.Background(), time.Hour)
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	for n := 0; running.Err() == nil; n++ {
		key := fmt.Sprint(prefix, n)
		if _, err := c.Put(context.Background(), key, []byte("1")); err != nil {
			fmt.Printf("failed %s %q\n", time.Now().Format(time.TimeOnly), err)
		} else {
			fmt.Println("ok", key)
		}
		time.Sleep(100 * time.Millisecond)
	}
	return nil
}

// Command check sends customers to the shop instances whose URLs are its arguments, and then compares
// the responses with the data in Trivet. It exits with status 1 if they disagree. `make demo-shop`
// runs it.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"trivet/client"
)

func main() {
	duration := flag.Duration("duration", 12*time.Second, "duration of the load")
	flag.Parse()
	log.SetFlags(0)
	if flag.NArg() == 0 {
		log.Fatal("usage: check [-duration D] URL...")
	}
	if err := run(context.Background(), flag.Args(), *duration); err != nil {
		log.Fatal("FAILED: ", err)
	}
}

func run(ctx context.Context, instances []string, duration time.Duration) error {
	c, err := client.Open(ctx, client.Config{Endpoints: strings.Fields(os.Getenv("TRIVET_ENDPOINTS"))})
	if err != nil {
		return err
	}
	defer c.Close()
	before, err := readState(ctx, c)
	if err != nil {
		return err
	}
	seen, err := runLoad(instances, duration)
	if err != nil {
		return err
	}
	// The jobs of a killed instance return after their visibility timeout.
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(200 * time.Millisecond) {
		if q, err := c.Queue("mail").Stats(ctx); err == nil && q.Ready+q.InFlight+q.Delayed == 0 {
			break
		}
	}
	after, err := readState(ctx, c)
	if err != nil {
		return err
	}
	if err := verify(before, after, seen); err != nil {
		return err
	}
	fmt.Printf("ok  stock: %d orders match the stock, and %d were refused as out of stock\n", len(after.orders), seen.soldOut)
	fmt.Printf("ok  uniqueness: %d addresses have one user each, and %d duplicates were refused\n", len(after.emails), seen.taken)
	fmt.Printf("ok  jobs: every order was confirmed exactly once and in order per customer, and the queue is empty\n")
	fmt.Printf("    %d requests were retried on another instance\n", seen.retries)
	return nil
}

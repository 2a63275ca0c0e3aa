// Childcluster runs a cluster of package trivettest for tests that must not import the server, such as the examples
// of package client. It prints the endpoints on one line, separated by spaces, and stops when its standard input is
// closed, so it never outlives its parent.
package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strings"

	"trivet/trivettest"
)

func main() {
	cluster, err := trivettest.Open()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(strings.Join(cluster.Endpoints(), " "))
	_, err = io.Copy(io.Discard, os.Stdin)
	if err := errors.Join(err, cluster.Close()); err != nil {
		log.Fatal(err)
	}
}

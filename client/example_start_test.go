package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"trivet/client"
)

// The first lines of README.md and docs/client.md. The code there is copied from here; a test
// compares the two.

// A client sends no request before it is used.
func Example_open() {
	ctx := context.Background()
	fmt.Println(func() error {
		c, err := client.Open(ctx, client.Config{Endpoints: []string{"http://127.0.0.1:7071", "http://127.0.0.1:7072"}})
		if err != nil {
			return err // invalid configuration; Open sends no requests
		}
		defer c.Close()
		return nil
	}())
	// Output: <nil>
}

// What became of a write that failed.
func Example_outcome() {
	ctx, cluster, done := recipe()
	defer done()
	c, err := client.Open(ctx, client.Config{Endpoints: []string{"http://127.0.0.1:7071", "http://127.0.0.1:7072"}})
	if err != nil {
		log.Fatal(err)
	}
	_ = c.Close()
	c = cluster // one that is there
	for range 2 {
		_, err = c.Put(ctx, "greeting", []byte("hello"), client.IfAbsent())
		switch {
		case errors.Is(err, client.ErrConflict): // the key already exists
		case errors.Is(err, client.ErrUnknown): // ctx ended first: c.Resolve(newCtx, err) finds out
		}
		fmt.Println("written:", err == nil, "somebody was first:", errors.Is(err, client.ErrConflict))
	}
	// Output:
	// written: true somebody was first: false
	// written: false somebody was first: true
}

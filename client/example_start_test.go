package client_test

import (
	"context"
	"errors"
	"expvar"
	"fmt"
	"log"
	"log/slog"
	"time"

	"trivet/client"
)

// The first lines of README.md and docs/go.md. The code there is copied from here; a test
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

// Store and read a document.
func Example_document() {
	type Team struct {
		Size int `json:"size"`
	}
	ctx, c, done := recipe()
	defer done()
	var err error
	teams := client.JSON[Team](c, "teams/")
	_, err = teams.Put(ctx, "red", Team{Size: 4})
	if err != nil {
		log.Fatal(err)
	}
	team, err := teams.Get(ctx, "red")
	fmt.Println(team.Value.Size, err)
	// Output: 4 <nil>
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

// Hold a lock until a function returns.
func Example_lock() {
	ctx, c, done := recipe()
	defer done()
	write := func() error {
		lock, err := c.Lock(ctx, "report")
		if err != nil {
			return err
		}
		defer lock.Unlock(ctx) // works even if ctx has ended
		_, err = c.Put(lock.Context(), "reports/today", []byte("done"), lock.Guard())
		return err
	}
	fmt.Println(write(), write())
	// Output: <nil> <nil>
}

// Count calls by operation, and log slow ones.
func ExampleCallInfo() {
	urls, err := emptied()
	if err != nil {
		log.Fatal(err)
	}
	var calls expvar.Map
	cfg := client.Config{Endpoints: urls}
	cfg.OnCall = func(ctx context.Context, call client.CallInfo) {
		calls.Add(call.Op, 1) // an expvar.Map
		if call.Duration > time.Second {
			slog.WarnContext(ctx, "slow call", "call", call.Description, "retries", call.FailedAttempts, "queued", call.Queued, "error", call.Err)
		}
	}
	ctx := context.Background()
	c, err := client.Open(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	_, _ = c.Put(ctx, "greeting", []byte("hello"))
	_, _ = c.Get(ctx, "greeting")
	_, _ = c.LeaseGrant(ctx, time.Second)
	fmt.Println(&calls)
	// Output: {"POST /v1/leases": 1, "get": 1, "put": 1}
}

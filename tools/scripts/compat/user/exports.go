//go:build level8

package main

import (
	"context"
	"fmt"
	"time"

	"trivet/client"
)

func init() {
	commands["fill-exports"] = func(ctx context.Context, args []string) { fillExports(ctx, open(args[0])) }
	commands["exports"] = func(ctx context.Context, args []string) { printExports(ctx, open(args[0])) }
}

// fillExports writes values under rows/ that an export has to quote, escape or put in a column of its own.
func fillExports(ctx context.Context, c *client.Client) {
	for i, value := range []string{
		`{"text":"plain","amount":19.90,"flag":true}`,
		`{"text":"=1+1","amount":-5,"flag":false}`,
		`{"text":"01067","amount":12345678901234567890}`,
		`{"text":"2026-01-02","amount":1e3,"flag":null}`,
		`{"text":"'apostrophe","nested":{"tags":["a",1]}}`,
		`{"text":"Zoë, \"quoted\";\nC:\\temp\\N"}`,
		`{"text":""}`,
		`{"text":" padded "}`,
		`[1,2]`,
		`not JSON`,
	} {
		must(c.Put(ctx, fmt.Sprint("rows/", i), []byte(value)))
	}
	must(c.Put(ctx, "rows/deadline", []byte(`{"text":"expires"}`), client.WithExpiresAt(time.Now().Add(long).Truncate(time.Second))))
	must(c.Put(ctx, "rows/ttl", []byte(`{"text":"session"}`), client.WithTTL(long)))
	check(c.Close())
}

// printExports prints the keys under rows/ with their whole values, and whether they expire.
func printExports(ctx context.Context, c *client.Client) {
	for item, err := range c.List(ctx, client.Prefix("rows/")) {
		check(err)
		fmt.Printf("%s %q expires=%t\n", item.Key, item.Value, item.Lease != 0)
		if item.Key == "rows/deadline" {
			say("deadline", must(c.LeaseInfo(ctx, item.Lease)).ExpiresAt.UTC())
		}
	}
	check(c.Close())
}

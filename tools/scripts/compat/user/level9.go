//go:build level9

package main

import (
	"context"
	"errors"
	"fmt"

	"trivet/client"
)

func init() {
	commands["fill-level9"] = func(ctx context.Context, args []string) { fillLevel9(ctx, open(args[0]), args[1]) }
	commands["use-level9"] = func(ctx context.Context, args []string) { useLevel9(ctx, open(args[0]), args[1]) }
}

// fillLevel9 creates a paused queue with a retention and a unique job, and a strict index.
func fillLevel9(ctx context.Context, c *client.Client, name string) {
	q := c.Queue(name + "-paused")
	must(q.Enqueue(ctx, []byte("first"), client.Unique("key")))
	check(q.SetDeadRetention(ctx, long))
	check(q.Pause(ctx))
	must(c.CreateIndex(ctx, name+"-strict", client.IndexSpec{Prefix: name + "-strict/", Strict: true, Fields: []client.IndexField{{Field: "/email"}}}))
	must(c.Put(ctx, name+"-strict/ann", []byte(`{"email":"ann@example.com"}`)))
	check(c.Close())
}

// useLevel9 checks that the rules of fillLevel9 are enforced.
func useLevel9(ctx context.Context, c *client.Client, name string) {
	if _, err := c.Put(ctx, name+"-strict/bob", []byte("not JSON")); !errors.Is(err, client.ErrNotIndexable) {
		panic(fmt.Sprintf("bypassing the strict index of %s: got %v, want %v", name, err, client.ErrNotIndexable))
	}
	q := c.Queue(name + "-paused")
	id := must(q.Enqueue(ctx, []byte("duplicate"), client.Unique("key")))
	if info := must(q.Info(ctx)); !info.Paused || info.DeadRetention != long || info.Ready != 1 {
		panic(fmt.Sprintf("want a paused queue with a retention and one job, got %+v", info))
	}
	check(q.Resume(ctx))
	job := must(q.Receive(ctx))
	if job.ID() != id || string(job.Value()) != "first" {
		panic(fmt.Sprintf("want the first job as %s, got %q as %s", id, job.Value(), job.ID()))
	}
	check(job.Done(ctx))
	check(c.Close())
}

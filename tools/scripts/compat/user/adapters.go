//go:build adapters

package main

import (
	"context"
	"fmt"
	"time"

	"trivet/client"
	"trivet/client/scsstore"
)

func init() {
	commands["write-adapters"] = func(ctx context.Context, args []string) { writeAdapters(ctx, open(args[0])) }
	commands["read-adapters"] = func(ctx context.Context, args []string) { readAdapters(ctx, open(args[0])) }
}

// writeAdapters stores two scs sessions, ends one of them, and starts a schedule.
func writeAdapters(ctx context.Context, c *client.Client) {
	sessions := scsstore.New(c, "scs/")
	for _, token := range []string{"kept", "ended"} {
		check(sessions.CommitCtx(ctx, token, []byte("cart\xff"), time.Now().Add(time.Hour)))
	}
	check(sessions.DeleteCtx(ctx, "ended"))
	for schedule(ctx, c) == 0 {
	}
}

// readAdapters checks that the logout still holds, and that the schedule does not enqueue its period again.
func readAdapters(ctx context.Context, c *client.Client) {
	sessions := scsstore.New(c, "scs/")
	check(sessions.CommitCtx(ctx, "ended", []byte("late"), time.Now().Add(time.Hour)))
	if all := must(sessions.AllCtx(ctx)); len(all) != 1 || string(all["kept"]) != "cart\xff" {
		panic(fmt.Sprintf("the sessions are %q", all))
	}
	if jobs := schedule(ctx, c); jobs != 1 {
		panic(fmt.Sprintf("the schedule has enqueued %d jobs in one period", jobs))
	}
}

// schedule runs a schedule for two seconds, and returns the number of its jobs. The current period ends in 2069.
func schedule(ctx context.Context, c *client.Client) int {
	running, stop := context.WithTimeout(ctx, 2*time.Second)
	defer stop()
	check(c.Queue("report").Every(running, 50*365*24*time.Hour))
	return int(must(c.Queue("report").Info(ctx)).Ready)
}

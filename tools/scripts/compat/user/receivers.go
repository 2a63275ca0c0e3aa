//go:build level7

package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"trivet/client"
)

func init() {
	commands["enqueue"] = func(ctx context.Context, args []string) {
		q, delay := open(args[0]).Queue(sharedQueue), client.Delay(must(time.ParseDuration(args[3])))
		for i := range must(strconv.Atoi(args[2])) {
			must(q.Enqueue(ctx, fmt.Append(nil, args[1], i), delay))
		}
	}
	commands["receive"] = func(ctx context.Context, args []string) {
		q := open(args[0]).Queue(sharedQueue)
		work(ctx, must(strconv.Atoi(args[1])), func(ctx context.Context) (*client.Job, error) { return q.Receive(ctx) })
	}
}

//go:build level6

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"trivet/client"
)

const sharedQueue = "shared"

func init() {
	commands["push"] = func(ctx context.Context, args []string) {
		q := open(args[0]).Queue(sharedQueue)
		for i := range must(strconv.Atoi(args[2])) {
			must(q.Push(ctx, fmt.Append(nil, args[1], i)))
		}
	}
	commands["take"] = func(ctx context.Context, args []string) {
		work(ctx, must(strconv.Atoi(args[1])), open(args[0]).Queue(sharedQueue).Take)
	}
}

// work completes n jobs, each with an increment of done/VALUE. It releases every fifth delivery, so
// that jobs move between workers, and tolerates a restart of the member.
func work(ctx context.Context, n int, take func(context.Context) (*client.Job, error)) {
	for delivery := 1; n > 0; delivery++ {
		job, err := take(ctx)
		if errors.Is(err, client.ErrUnavailable) && ctx.Err() == nil {
			continue
		}
		check(err)
		time.Sleep(time.Millisecond)
		if delivery%5 == 0 {
			check(job.Release(ctx))
			continue
		}
		check(job.Done(ctx, client.OpAdd("done/"+string(job.Value()), 1)))
		n--
	}
}

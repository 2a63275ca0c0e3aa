// Command capacity prints how many gets per second clusters of one, three and five members serve when
// each member is limited to the same CPU time, as if it had its own machine. It needs root for the cgroups.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"time"

	"trivet/bench/internal/load"
	"trivet/client"
	"trivet/jepsen-lite/cgroup"
	"trivet/jepsen-lite/cluster"
)

const (
	maxClients = 96
	keys       = 500
	valueBytes = 256
)

var (
	binary  = flag.String("binary", "bin/trivet", "path of trivet")
	percent = flag.Int("cpu", 15, "each member's share of one core, in percent")
	runs    = flag.Int("runs", 3, "number of runs, each with new clusters")
	turn    = flag.Duration("turn", 2*time.Second, "duration of each measurement, after a warm-up of a third of it")

	sizes   = []int{1, 3, 5}
	bounded = []client.GetOption{client.MaxStaleness(100 * time.Millisecond)}
	loads   = []workload{
		{"Linearizable", 12, 1, nil}, {"Linearizable", 12, 16, nil}, {"Linearizable", maxClients, 1, nil},
		{"Bounded", 12, 1, bounded}, {"Bounded", 12, 16, bounded},
	}
)

// A workload is a row of the table.
type workload struct {
	reads   string
	clients int
	callers int // in each client
	options []client.GetOption
}

func main() {
	flag.Parse()
	if *runs < 1 {
		log.Fatal("-runs must be at least 1")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

// run lets the sizes take turns, so that other load on the machine affects all alike.
func run(ctx context.Context) error {
	type cell struct{ members, row int }
	rates := map[cell][]float64{}
	for range *runs {
		for _, members := range sizes {
			measured, err := measure(ctx, members)
			if err != nil {
				return fmt.Errorf("%d members: %w", members, err)
			}
			for row, rate := range measured {
				rates[cell{members, row}] = append(rates[cell{members, row}], rate)
			}
		}
	}
	fmt.Println("Gets per second: the median run, and the worst in parentheses.")
	fmt.Println("| Reads | Clients | Callers per client | One member | Three | Five |\n| --- | ---: | ---: | ---: | ---: | ---: |")
	for row, w := range loads {
		fmt.Printf("| %s | %d | %d |", w.reads, w.clients, w.callers)
		for _, members := range sizes {
			sorted := slices.Sorted(slices.Values(rates[cell{members, row}]))
			fmt.Printf(" %.0f (%.0f) |", sorted[len(sorted)/2], sorted[0])
		}
		fmt.Println()
	}
	return nil
}

// measure starts a cluster, and returns its rate for each workload.
func measure(ctx context.Context, members int) (rates []float64, err error) {
	path, err := filepath.Abs(*binary)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "bench-capacity-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	c, err := cluster.Open(ctx, cluster.Config{Binary: path, Dir: dir, Nodes: members})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if _, err := c.AwaitLeader(ctx); err != nil {
		return nil, err
	}

	pool := make([]*client.Client, maxClients)
	for i := range pool {
		if pool[i], err = client.Open(ctx, client.Config{Endpoints: c.URLs()}); err != nil {
			return nil, err
		}
		defer pool[i].Close()
	}
	txn := pool[0].Txn()
	for i := range keys {
		txn.Then(client.OpPut(load.Key(i), load.Value(valueBytes)))
	}
	if _, err := txn.Commit(ctx); err != nil {
		return nil, err
	}
	for _, m := range c.Members() {
		lift, err := cgroup.LimitCPU(m.Process().PID(), *percent)
		if err != nil {
			return nil, fmt.Errorf("limiting a member's CPU needs root and cgroups: %w", err)
		}
		defer lift()
	}

	for _, w := range loads {
		loop := load.Closed{Callers: w.clients * w.callers, Do: func(ctx context.Context, caller int) error {
			_, err := pool[caller%w.clients].Get(ctx, load.Key(rand.IntN(keys)), w.options...)
			return err
		}}
		var sample load.Sample
		if err := errors.Join(loop.Run(ctx, new(load.Sample), load.For(*turn/3)), loop.Run(ctx, &sample, load.For(*turn))); err != nil {
			return nil, err
		}
		rates = append(rates, sample.Rate())
	}
	return rates, nil
}

// Command optimizations measures what each of Trivet's optimizations gains, by running a cluster with
// it beside one without it. See ../README.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"trivet/bench/internal/systems"
)

// An optimization is described by what disables it.
type optimization struct {
	name string
	// loads are those under which it should help.
	loads   string
	members systems.Trivet
	clients systems.Options
}

func optimizations() []optimization {
	env := func(setting string) systems.Trivet { return systems.Trivet{Env: []string{setting}} }
	// Those without a switch are disabled by tools/mutants/patches.
	patch := func(name string) systems.Trivet { return env("TRIVET_MUTANT=" + name) }
	return []optimization{
		{name: "noise", loads: "pool serial"},
		{name: "batching", loads: "batches", clients: systems.Options{NetHTTP: true}},
		{name: "client-transport", loads: "pool serial", clients: systems.Options{NoFastPath: true}},
		{name: "server-fast-path", loads: "pool http", members: systems.Trivet{Flags: []string{"--http-fast-path=false"}}},
		{name: "write-behind", loads: "serial", members: patch("no-write-behind")},
		{name: "zeros", loads: "serial buffered", members: patch("off-zeros")},
		{name: "reuse", loads: "blobs recycled", members: patch("off-reuse")},
		{name: "io-uring", loads: "pool serial blobs", members: systems.Trivet{Flags: []string{"--direct-io=false"}}},
		{name: "gradual-removal", loads: "blobs", members: patch("off-gradual-removal")},
		{name: "decoder", loads: "batches txns", members: patch("off-decoder")},
		{name: "buffers", loads: "batches tls", members: patch("off-buffers")},
		{name: "prefetch", loads: "lookups queries", members: patch("off-prefetch")},
		{name: "timer-slack", loads: "pool", members: env("TRIVET_TIMER_SLACK=off")},
		{name: "gomaxprocs", loads: "pool http serial", members: env("GOMAXPROCS=0")}, // the runtime's default
		{name: "gogc", loads: "batches idle", members: env("GOGC=100")},
		{name: "defragmentation", loads: "shrink", members: patch("off-defragmentation")},
	}
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		log.Fatal(err)
	}
}

func run(ctx context.Context, args []string) error {
	var c comparison
	set := flag.NewFlagSet("bench-optimizations", flag.ContinueOnError)
	set.StringVar(&c.binary, "trivet", "../../bin/trivet-mutants", "`path` of a trivet binary that was built with tools/mutants")
	only := set.String("loads", "", "comma-separated `names` (default: by optimization)")
	set.IntVar(&c.turns, "turns", 7, "turns of each cluster under each load")
	set.DurationVar(&c.turn, "turn", 400*time.Millisecond, "measured time of a turn")
	if err := set.Parse(args); err != nil {
		return err
	}
	if c.turns <= 0 || c.turn <= 0 {
		return errors.New("-turns and -turn must be positive")
	}
	chosen := optimizations()
	if set.NArg() > 0 {
		all := chosen
		chosen = nil
		for _, name := range set.Args() {
			i := slices.IndexFunc(all, func(o optimization) bool { return o.name == name })
			if i < 0 {
				return fmt.Errorf("unknown optimization %q", name)
			}
			chosen = append(chosen, all[i])
		}
	}
	fmt.Println("Each ratio is above 1 if the optimization helps. It is the median of the turns, followed by their quartiles.")
	fmt.Println("\n| Optimization | Load | Throughput | Server CPU | Client CPU | p50 | p99 | Memory |\n|" + strings.Repeat(" --- |", 8))
	for _, o := range chosen {
		if *only != "" {
			o.loads = strings.ReplaceAll(*only, ",", " ")
		}
		for name := range strings.FieldsSeq(o.loads) {
			w, ok := workloads[name]
			if !ok {
				return fmt.Errorf("unknown load %q", name)
			}
			gains, err := c.run(ctx, o, w)
			if err != nil {
				return fmt.Errorf("%s under %s: %w", o.name, name, err)
			}
			fmt.Printf("| %s | %s | %s |\n", o.name, name, strings.Join(gains, " | "))
		}
	}
	return nil
}

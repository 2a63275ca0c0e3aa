// Command pool measures latency against offered load for a pool of service instances, on Trivet,
// PostgreSQL, etcd and Redis. See ../README.md.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"trivet/bench/internal/systems"
)

func main() {
	systems.RunIfNode()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		log.Fatal(err)
	}
}

type options struct {
	trivet, before, out, profile string
	scenarios, systems           []string // empty selects all
	rates                        []int
	turns, largeKeys             int
	turn                         time.Duration
}

func parse(args []string) (o options, err error) {
	set := flag.NewFlagSet("bench-pool", flag.ContinueOnError)
	list := func(into *[]string) func(string) error {
		return func(text string) error { *into = splitList(text); return nil }
	}
	set.StringVar(&o.trivet, "trivet", "../../bin/trivet", "`path` of the trivet binary")
	set.StringVar(&o.before, "before", "", "`path` of another trivet binary, to measure as the system \"before\"")
	set.StringVar(&o.out, "out", "../../bench-report", "`directory` for report.md, report.json and the plots")
	set.StringVar(&o.profile, "profile", "", "write a CPU profile of Trivet's members to this `file`; this lowers their results")
	set.Func("scenarios", "comma-separated `names` (default: all)", list(&o.scenarios))
	set.Func("systems", "comma-separated `names` (default: all that are installed)", list(&o.systems))
	set.Func("rates", "comma-separated `rates` in requests per second (default: by scenario)", func(text string) error {
		for _, field := range splitList(text) {
			rate, err := strconv.Atoi(field)
			if err != nil || rate < 100 || rate > 1_000_000 {
				return fmt.Errorf("%q is not a whole number from 100 to 1000000", field)
			}
			o.rates = append(o.rates, rate)
		}
		return nil
	})
	set.IntVar(&o.turns, "turns", 0, "turns per system and rate (default: by scenario)")
	set.DurationVar(&o.turn, "turn", 800*time.Millisecond, "measured time of a turn")
	set.IntVar(&o.largeKeys, "large", 1_000_000, "keys for the memory and failover measurements")
	if err := set.Parse(args); err != nil {
		return o, err
	}
	switch {
	case set.NArg() > 0:
		return o, fmt.Errorf("unexpected argument %q", set.Arg(0))
	case o.turns < 0 || o.turn <= 0 || o.largeKeys <= 0:
		return o, errors.New("-turns, -turn and -large must be positive")
	case o.profile != "" && o.turn < time.Second:
		return o, errors.New("-profile requires a -turn of at least 1s")
	}
	slices.Sort(o.rates)
	return o, nil
}

func splitList(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }

// A bench is one run.
type bench struct {
	options
	report   report
	profiler *profiler // nil without -profile
}

func run(ctx context.Context, args []string) error {
	o, err := parse(args)
	if err != nil {
		return err
	}
	b, start := &bench{options: o, report: report{Turn: o.turn.String()}}, time.Now()
	plan, err := b.plan(ctx)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(o.out, 0o755); err != nil {
		return err
	}
	if b.report.Machine, err = describeMachine(); err != nil {
		return err
	}
	if o.profile != "" {
		b.profiler = &profiler{}
	}
	for i, s := range plan {
		log.Printf("scenario %d of %d: %s (%s)", i+1, len(plan), s.name, s.title)
		if err := s.measure(b, ctx, s); err != nil {
			return fmt.Errorf("%s: %w", s.name, cmp.Or(context.Cause(ctx), err))
		}
		if err := b.report.write(o.out); err != nil {
			return err
		}
	}
	fmt.Print(b.report.summary())
	out, _ := filepath.Abs(o.out) // only for the message
	log.Printf("finished in %v; the report and plots are in %s", time.Since(start).Round(time.Second), out)
	if b.profiler != nil {
		return b.profiler.write(o.profile)
	}
	return nil
}

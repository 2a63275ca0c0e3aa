// Command turns compares systems, or builds of Trivet, that run at the same time and take short turns at the same work. What changes on a
// noisy machine then changes for all of them, so differences of a few per cent show in a minute.
//
//	go run ./turns -rows put-64,txn-64 redis:go trivet:go:/tmp/old/trivet trivet:go:../../bin/trivet
//
// Each contestant has its callers in a process of its own (contestant.go), so that the heap of one does not set the pace of
// another's collector. options.go has the flags, summary.go the ratios. ../README.md says what the method hides.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"trivet/bench/internal/rows"
	"trivet/bench/internal/systems"
)

func main() {
	systems.RunIfNode()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Args[1:])
	if ctx.Err() != nil {
		err = errors.New("interrupted") // whatever else has failed by that
		if slices.Contains(os.Args, "-compete") {
			err = nil // the process that started this one says it
		}
	}
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "turns:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	o, err := parseOptions(args, os.Stderr)
	if err != nil {
		return err
	}
	if o.compete != "" {
		return takeTurns(ctx, o.compete, o.plan, o.freeze)
	}
	var all []*contestant
	for i, label := range o.labels() {
		fmt.Fprintln(os.Stderr, "starting", label)
		c, err := start(o.contestants[i], o.flagsOf(i))
		if err != nil {
			return fmt.Errorf("%s: %w", label, err)
		}
		defer c.close()
		all = append(all, c)
	}
	for _, row := range o.loops {
		fmt.Fprintf(os.Stderr, "%s: %v\n", row, time.Duration(o.turns*len(all))*o.turnTime())
		results, took, err := measure(ctx, row, all, o)
		if err := cmp.Or(err, report(os.Stdout, row, o, results, took)); err != nil {
			return err
		}
	}
	return nil
}

// report writes the table of a row. If that has ended early, it has the turns that all contestants have had.
func report(w io.Writer, row string, o options, results [][]rows.Result, took [][]time.Duration) error {
	n := len(slices.MinFunc(results, func(a, b []rows.Result) int { return len(a) - len(b) }))
	for i := range results {
		results[i], took[i] = results[i][:n], took[i][:n]
		if !slices.ContainsFunc(results[i], func(r rows.Result) bool { return r.Load.Ops > 0 }) {
			return fmt.Errorf("%s, %s: no call was answered in any turn: raise -measure; if you gave -freeze, leave it out to see errors", o.labels()[i], row)
		}
	}
	if n < o.turns {
		row = fmt.Sprintf("%s, %d of %d turns", row, n, o.turns)
	}
	fmt.Fprint(w, table(row, o.labels(), results), emptyTurns(o.labels(), results))
	if o.freeze {
		fmt.Fprint(w, overruns(o.labels(), took, o.turnTime()), failures(o.labels(), results))
	}
	return nil
}

// progressEvery is how often a long row says how it stands.
const progressEvery = time.Minute

// measure returns the turns of each contestant, and how long each took; with an error, those until then.
func measure(ctx context.Context, row string, all []*contestant, o options) (results [][]rows.Result, took [][]time.Duration, err error) {
	results, took = make([][]rows.Result, len(all)), make([][]time.Duration, len(all))
	toldAt, toldTurns := time.Now(), 0
	for turn := range o.turns {
		for i := range all {
			if turn%2 == 1 && o.alternates() {
				i = len(all) - 1 - i
			}
			if ctx.Err() != nil {
				return results, took, context.Cause(ctx)
			}
			began := time.Now()
			result, err := all[i].turn(row) // one that a stall has filled counts too
			if err != nil {
				return results, took, fmt.Errorf("%s, %s: %w", o.labels()[i], row, err)
			}
			results[i], took[i] = append(results[i], result), append(took[i], time.Since(began))
		}
		if time.Since(toldAt) >= progressEvery {
			fmt.Fprintf(os.Stderr, "turns %d to %d of %d: %s\n", toldTurns+1, turn+1, o.turns, meansFrom(toldTurns, results))
			toldAt, toldTurns = time.Now(), turn+1
		}
	}
	return results, took, nil
}

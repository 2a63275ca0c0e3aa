// Command turns compares systems, or builds of Trivet, that run at the same time and take short turns at the same work. What changes on a
// noisy machine then changes for all of them, so differences of a few per cent show in a minute.
//
//	go run ./turns -rows put-64,txn-64 redis:go trivet:go:/tmp/old/trivet trivet:go:../bin/trivet
//
// Each contestant has its callers in a process of its own (contestant.go), so that the heap of one does not set the pace of
// another's collector. summary.go has the ratios. ../README.md says what the method hides.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"trivet/bench/internal/rows"
	"trivet/bench/internal/systems"
)

func main() {
	systems.RunIfNode()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "turns:", err)
		os.Exit(1)
	}
}

const usage = `usage: turns [flags] CONTESTANT…

A contestant is SYSTEM:WAY, one of trivet:go, trivet:http, trivet:nethttp, trivet:etcd, etcd:go, etcd:http,
postgres:go and redis:go. For Trivet, :PATH of its program may follow, and :PATH of another build of
turns, whose clients it then uses. Ratios are to the first contestant.

`

func run(ctx context.Context, args []string) error {
	plan := rows.Full()
	set := flag.NewFlagSet("turns", flag.ContinueOnError)
	set.Usage = func() {
		fmt.Fprint(set.Output(), usage)
		set.PrintDefaults()
	}
	list := set.String("rows", "put-64", "the loops, separated by commas: "+strings.Join(rows.Loops(), ", ")+".\n"+rows.ShapeUsage)
	turns := set.Int("turns", 20, "how many turns each contestant has at each row")
	set.DurationVar(&plan.Warmup, "warmup", 100*time.Millisecond, "warming up of each turn")
	set.DurationVar(&plan.Measure, "measure", 400*time.Millisecond, "measured time of each turn")
	set.IntVar(&plan.Keys, "keys", plan.Keys, "how many keys there are")
	set.IntVar(&plan.ValueBytes, "value", plan.ValueBytes, "bytes of each value")
	compete := set.String("compete", "", "be this contestant, for another process of turns")
	if err := set.Parse(args); err != nil {
		return err
	}
	if *compete != "" {
		return takeTurns(ctx, *compete, plan)
	}
	loops := strings.Split(*list, ",")
	for _, row := range loops {
		if err := rows.CheckLoop(row); err != nil {
			return fmt.Errorf("-rows: %w", err)
		}
	}
	switch {
	case set.NArg() == 0:
		return errors.New("name the contestants, as in `turns redis:go trivet:go`; -h says more")
	case slices.ContainsFunc(set.Args(), func(arg string) bool { return strings.HasPrefix(arg, "-") }):
		return errors.New("put the flags before the contestants")
	case *turns < 1 || plan.Measure <= 0 || plan.Warmup < 0 || plan.Keys <= 100 || plan.ValueBytes < 1:
		return errors.New("-turns, -measure and -value must be above 0, -keys above 100, and -warmup must not be negative")
	}
	var all []*contestant
	for _, name := range set.Args() {
		fmt.Fprintln(os.Stderr, "starting", name)
		c, err := start(name, args[:len(args)-set.NArg()])
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		defer c.close()
		all = append(all, c)
	}
	for _, row := range loops {
		fmt.Fprintf(os.Stderr, "%s: %v\n", row, time.Duration(*turns*len(all))*(plan.Warmup+plan.Measure))
		results, err := measure(row, all, *turns)
		if err != nil {
			return err
		}
		fmt.Print(table(row, set.Args(), results))
	}
	return nil
}

// measure returns the turns of each contestant. Every other round goes backwards, so that nobody always follows the same one.
func measure(row string, all []*contestant, turns int) ([][]rows.Result, error) {
	results := make([][]rows.Result, len(all))
	for turn := range turns {
		for i := range all {
			if turn%2 == 1 {
				i = len(all) - 1 - i
			}
			result, err := all[i].turn(row)
			if err == nil && result.Load.Ops == 0 {
				err = errors.New("no call was answered in a turn: raise -measure")
			}
			if err != nil {
				return nil, fmt.Errorf("%s, %s: %w", all[i].name, row, err)
			}
			results[i] = append(results[i], result)
		}
	}
	return results, nil
}

package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"trivet/bench/internal/floor"
	"trivet/bench/internal/rows"
	"trivet/bench/internal/systems"
)

const usage = `usage: turns [flags] CONTESTANT…

A contestant is SYSTEM:CLIENT: trivet:go, trivet:http, trivet:nethttp, trivet:etcd, etcd:go, etcd:http, postgres:go
or redis:go. For Trivet, append :PATH to select the server binary, and a second :PATH to use the clients of another
build of turns. Ratios are relative to the first contestant.

trivet1 and trivet2 run one and two members, to show the cost of replication.

floor1:go, floor2:go and floor3:go are baselines of one to three processes that only forward and sync puts.
raft2:go and raft3:go do the same through hashicorp/raft.

`

// maxValueBytes is what Trivet takes by default, and the floor. maxLoadBytes, of all values together, is etcd's quota.
const maxValueBytes, maxLoadBytes = floor.MaxValue, 8 << 30

// options are what the command line says.
type options struct {
	plan        rows.Plan // its Keys are the first of keys
	keys        []int     // one number for all contestants, or one for each
	loops       []string
	turns       int
	freeze      bool
	compete     string   // if this process is a contestant, its name
	flags       []string // as they were typed
	contestants []string
}

// parseOptions reads and checks the arguments. It writes the help to help.
func parseOptions(args []string, help io.Writer) (options, error) {
	o := options{plan: rows.Full()}
	set := flag.NewFlagSet("turns", flag.ContinueOnError)
	set.SetOutput(help)
	set.Usage = func() {
		fmt.Fprint(help, usage)
		set.PrintDefaults()
	}
	loops := set.String("rows", "put-64", "comma-separated workloads: "+strings.Join(rows.Loops(), ", ")+".\n"+rows.ShapeUsage)
	set.IntVar(&o.turns, "turns", 20, "number of turns per contestant and row")
	set.DurationVar(&o.plan.Warmup, "warmup", 100*time.Millisecond, "warm-up time of each turn")
	set.DurationVar(&o.plan.Measure, "measure", 400*time.Millisecond, "measured time of each turn")
	keys := set.String("keys", strconv.Itoa(o.plan.Keys), "number of keys (more than 100), or one number per contestant, separated by commas")
	set.IntVar(&o.plan.ValueBytes, "value", o.plan.ValueBytes, "value size in bytes, up to 1 MiB")
	set.BoolVar(&o.freeze, "freeze", false, fmt.Sprintf(
		"stop each contestant's servers during the others' turns, which may total %v, so that background work counts against the system that causes it", rows.LongestFreeze))
	set.StringVar(&o.compete, "compete", "", "internal: run as this contestant")
	if err := set.Parse(args); err != nil {
		return o, err
	}
	o.loops, o.flags, o.contestants = strings.Split(*loops, ","), args[:len(args)-set.NArg()], set.Args()
	o.flags = slices.DeleteFunc(slices.Clone(o.flags), func(arg string) bool { return arg == "--" }) // flagsOf adds more
	for text := range strings.SplitSeq(*keys, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || n <= 100 {
			return o, fmt.Errorf("-keys: %q is no number above 100; write it in digits alone, as 100000", text)
		}
		o.keys = append(o.keys, n)
	}
	o.plan.Keys = o.keys[0]
	if o.compete != "" {
		return o, nil // the process that started it has checked the rest
	}
	return o, o.check()
}

func (o options) check() error {
	for _, row := range o.loops {
		if err := rows.CheckLoop(row); err != nil {
			return fmt.Errorf("-rows: %w", err)
		}
	}
	others := time.Duration(len(o.contestants) - 1)
	switch {
	case len(o.contestants) == 0:
		return errors.New("name the contestants, as in `turns redis:go trivet:go`; -h says more")
	case slices.ContainsFunc(o.contestants, func(arg string) bool { return strings.HasPrefix(arg, "-") }):
		return errors.New("put the flags before the contestants")
	case o.turns < 1 || o.plan.Measure <= 0 || o.plan.Warmup < 0 || o.plan.ValueBytes < 1:
		return errors.New("-turns, -measure and -value must be above 0, and -warmup must not be negative")
	case len(o.keys) > 1 && len(o.keys) != len(o.contestants):
		return fmt.Errorf("-keys has %d numbers: give one for all contestants, or one for each (%d)", len(o.keys), len(o.contestants))
	case o.plan.ValueBytes > maxValueBytes:
		return fmt.Errorf("lower -value to %d or less", maxValueBytes)
	case slices.Max(o.keys) > maxLoadBytes/o.plan.ValueBytes:
		return fmt.Errorf("the values would have more than %d GiB together: lower -value, or -keys to %d or less", maxLoadBytes>>30, maxLoadBytes/o.plan.ValueBytes)
	case o.freeze && others*o.turnTime() > rows.LongestFreeze:
		each := (rows.LongestFreeze / others).Truncate(100 * time.Microsecond)
		return fmt.Errorf("-freeze: members that stand still for %v may elect another leader; shorten the turns, as with -warmup %v -measure %v",
			others*o.turnTime(), each/5, each-each/5)
	}
	for _, name := range o.contestants {
		if err := o.checkContestant(name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// floorRows are the loops that the floor takes.
var floorRows = regexp.MustCompile(`^put-\d+$`)

func (o options) checkContestant(name string) error {
	system, _, err := systemOf(name)
	if _, isFloor := system.(systems.Floor); isFloor && slices.ContainsFunc(o.loops, func(row string) bool { return !floorRows.MatchString(row) }) {
		return systems.ErrFloorRow
	}
	return err
}

func (o options) turnTime() time.Duration { return o.plan.Warmup + o.plan.Measure }

// longestRest is less than the three idle seconds after which Trivet's members give memory back. They do a tenth less in their next turn.
const longestRest = 2500 * time.Millisecond

// alternates reports whether every other round goes backwards, so that nobody always follows the same one. The first and the last then rest
// for twice as long. That must not be with -freeze, or if they alone would count as idle.
func (o options) alternates() bool {
	others := time.Duration(len(o.contestants) - 1)
	return !o.freeze && 2*others*o.turnTime() <= longestRest
}

// flagsOf returns the flags of the process of contestant i.
func (o options) flagsOf(i int) []string {
	if len(o.keys) == 1 {
		return o.flags
	}
	return slices.Concat(o.flags, []string{"-keys", strconv.Itoa(o.keys[i])}) // the last one holds
}

// labels returns what the contestants are called in the table.
func (o options) labels() []string {
	labels := slices.Clone(o.contestants)
	if len(o.keys) > 1 {
		for i, n := range o.keys {
			labels[i] += ", " + rows.Count(n) + " keys"
		}
	}
	return labels
}

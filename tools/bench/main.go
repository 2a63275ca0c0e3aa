// Command bench runs the same work against Trivet and against what a user would pick
// instead, on one machine in one run, and says how they compare.
//
// `make bench-peers` runs it; README.md says what it does, and its flags.
//
// main.go has the flags and puts the rest together, machine.go says what it runs on,
// profile.go profiles the load generator, or the whole machine.
// The work is in internal: load (the load generator), systems (what is compared),
// rows (what is measured), report (what comes out), samples (what a machine works on).
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"trivet/bench/internal/report"
	"trivet/bench/internal/rows"
	"trivet/bench/internal/samples"
	"trivet/bench/internal/systems"
)

func main() {
	systems.RunIfNode()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		stop()
		if !errors.Is(err, flag.ErrHelp) {
			fmt.Fprintln(os.Stderr, "bench:", err)
		}
		os.Exit(1)
	}
}

// flags is the command line.
type flags struct {
	trivet, systems, rows, dir, out, docs, plots, from string
	cpuProfile, memProfile, pgo                        string
	port, rounds, failovers                            int
	warmup, measure                                    time.Duration
	quick, perf                                        bool
}

func parse(args []string) (*flags, error) {
	f := &flags{}
	set := flag.NewFlagSet("bench", flag.ContinueOnError)
	set.StringVar(&f.trivet, "trivet", "../../bin/trivet", "cmd/trivet, built")
	set.StringVar(&f.systems, "systems", "trivet,etcd,postgres,redis", "what to measure; one that is not installed is left out")
	set.StringVar(&f.rows, "rows", "", "a regular expression of the ids of rows to measure, as put-64|txn-64; all where it is empty")
	set.StringVar(&f.dir, "dir", "", "a folder on the disk that is to be measured, in which the servers' data have one of their own until the end; that of temporary files where it is empty")
	set.StringVar(&f.out, "out", "../../bench-report", "the folder of report.json, report.md and the plots")
	set.StringVar(&f.docs, "docs", "", "a document whose marked section is written anew, with plots in the folder -plots beside it")
	set.StringVar(&f.plots, "plots", "performance", "with -docs: the folder of the plots")
	set.StringVar(&f.from, "from", "", "a report.json to make the report of again, with nothing measured; several, separated by commas, of runs on one machine are put together, and what more than one measured counts with the rounds of all")
	set.IntVar(&f.port, "port", 0, "first port of the servers; 0: any that are free")
	set.StringVar(&f.cpuProfile, "cpuprofile", "", "a file for a CPU profile of the load generator with the clients in it")
	set.StringVar(&f.memProfile, "memprofile", "", "a file for an allocation profile of the same")
	set.StringVar(&f.pgo, "pgo", "", "with -systems trivet: a file for a CPU profile of the servers in all closed loops together, which the compiler optimises for")
	set.BoolVar(&f.perf, "perf", false, "with -systems trivet: sample the whole machine with Linux's perf during each closed loop, and write to where.md what its time goes to, in per cent of what was not idle, first of plain HTTP, then of the Go client; the figures suffer")
	set.BoolVar(&f.quick, "quick", false, "minutes instead of hours: fewer keys, one short round")
	set.IntVar(&f.rounds, "rounds", 0, "rounds, instead of the plan's")
	set.IntVar(&f.failovers, "failovers", 0, "kills for each way, instead of the plan's")
	set.DurationVar(&f.warmup, "warmup", 0, "warming up of each closed loop, instead of the plan's")
	set.DurationVar(&f.measure, "measure", 0, "measured time of each closed loop, instead of the plan's")
	if err := set.Parse(args); err != nil {
		return nil, err
	}
	switch {
	case set.NArg() > 0:
		return nil, fmt.Errorf("unknown argument %q", set.Arg(0))
	case f.pgo != "" && (f.systems != "trivet" || f.perf || f.from != ""):
		return nil, errors.New("-pgo is with -systems trivet, and without -perf and -from")
	case f.rounds < 0 || f.failovers < 0 || f.warmup < 0 || f.measure < 0:
		return nil, errors.New("-rounds, -failovers, -warmup and -measure must not be negative")
	}
	return f, nil
}

// plan returns what is measured.
func (f *flags) plan() (rows.Plan, error) {
	p := rows.Full()
	if f.quick {
		p = rows.Quick()
	}
	if f.rounds > 0 {
		p.Rounds = f.rounds
	}
	if f.failovers > 0 {
		p.Failovers = f.failovers
	}
	if f.warmup > 0 {
		p.Warmup = f.warmup
	}
	if f.measure > 0 {
		p.Measure = f.measure
	}
	if f.rows != "" {
		var err error
		if p.Rows, err = regexp.Compile("^(?:" + f.rows + ")$"); err != nil {
			return p, fmt.Errorf("-rows: %w", err)
		}
		if len(rows.List(p)) == 0 {
			p.Rows = nil
			var ids []string
			for _, row := range rows.List(p) {
				ids = append(ids, row.ID)
			}
			return p, fmt.Errorf("-rows %s matches none of %s", f.rows, strings.Join(ids, ", "))
		}
	}
	return p, nil
}

func run(ctx context.Context, args []string) error {
	f, err := parse(args)
	if err != nil {
		return err
	}
	if f.docs != "" {
		if _, err := os.Stat(f.docs); err != nil {
			return err // not after an hour
		}
	}
	if f.pgo != "" {
		if _, err := os.Stat(filepath.Dir(f.pgo)); err != nil {
			return fmt.Errorf("-pgo: %w", err)
		}
	}
	if f.from != "" {
		d, err := f.read()
		if err != nil {
			return err
		}
		return f.write(d)
	}
	endProfiles, err := f.startProfiles()
	if err != nil {
		return err
	}
	d, err := f.measureAll(ctx)
	if err = errors.Join(err, endProfiles()); err != nil {
		return err
	}
	fmt.Println(d.Table())
	fmt.Println(d.Targets())
	fmt.Println(d.RedisTargets())
	fmt.Print(d.Failures())
	return f.write(d)
}

// read returns what was measured before.
func (f *flags) read() (*report.Data, error) {
	var runs []*report.Data
	for _, path := range strings.Split(f.from, ",") {
		d, err := report.Read(path)
		if err != nil {
			return nil, err
		}
		if len(d.Results) == 0 {
			return nil, fmt.Errorf("%s: nothing was measured", path)
		}
		runs = append(runs, d)
	}
	if len(runs) == 1 {
		return runs[0], nil
	}
	d, err := report.Join(runs...)
	if err != nil {
		return nil, fmt.Errorf("-from, runs in its order: %w", err)
	}
	return d, nil
}

// measureAll runs the plan. What was measured until then is in report.json whenever
// it ends.
func (f *flags) measureAll(ctx context.Context) (*report.Data, error) {
	plan, err := f.plan()
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(f.out, 0o755); err != nil {
		return nil, err
	}
	if f.dir != "" {
		if err := os.MkdirAll(f.dir, 0o755); err != nil {
			return nil, err
		}
	}
	dir, err := os.MkdirTemp(f.dir, "trivet-bench")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	// PostgreSQL runs as another user where this is root's.
	if err := os.Chmod(dir, 0o755); err != nil {
		return nil, err
	}
	if f.trivet, err = filepath.Abs(f.trivet); err != nil {
		return nil, err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}

	d := &report.Data{Began: time.Now(), Quick: f.quick, Plan: plan, Rows: rows.List(plan), Versions: map[string]string{}, LeftOut: map[string]string{}, Unfinished: true}
	if d.Machine, err = machine(dir); err != nil {
		return nil, err
	}
	var profiled *samples.Servers
	if f.pgo != "" {
		if profiled, err = samples.NewServers(ctx, plan.Measure); err != nil {
			return nil, fmt.Errorf("-pgo: %w", err)
		}
	}
	chosen, err := f.choose(ctx, d, profiled)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(f.out, "report.json")
	var failed error // to write what was measured
	r := rows.Runner{
		Plan: plan, Systems: chosen, Dir: dir, Port: systems.Ports(f.port), Log: log.Printf,
		Result: func(result rows.Result) {
			d.Results, d.Took = append(d.Results, result), time.Since(d.Began)
			if err := d.Write(file); err != nil && failed == nil {
				failed = err
			}
		},
	}
	if f.perf {
		end, err := f.sampleMachine(ctx, dir, &r)
		if err != nil {
			return nil, err
		}
		defer end()
	}
	if profiled != nil {
		r.Observe = profiled.Toggle
	}
	if err := r.Run(ctx); err != nil {
		if errors.Is(err, context.Canceled) {
			err = errors.New("interrupted")
		}
		if len(d.Results) > 0 {
			err = fmt.Errorf("%w; what was measured is in %s", err, file)
		}
		return nil, err
	}
	d.Unfinished = false
	if profiled != nil {
		failed = errors.Join(failed, profiled.Merge(f.pgo))
	}
	return d, errors.Join(failed, d.Write(file))
}

// choose returns the systems that are asked for and installed, and notes the rest.
func (f *flags) choose(ctx context.Context, d *report.Data, profiled *samples.Servers) ([]systems.System, error) {
	asked := strings.Split(f.systems, ",")
	var chosen []systems.System
	var known []string
	for _, s := range systems.All(f.trivet) {
		known = append(known, s.Name())
		at := slices.Index(asked, s.Name())
		if at < 0 {
			d.LeftOut[s.Name()] = "not asked for"
			continue
		}
		asked = slices.Delete(asked, at, at+1)
		version, err := s.Version(ctx)
		if err != nil {
			if s.Name() == "trivet" || s.Name() == rows.BaseSystem {
				return nil, fmt.Errorf("%s: %w", s.Name(), err)
			}
			log.Printf("LEFT OUT: %s: %v", s.Name(), err)
			d.LeftOut[s.Name()] = err.Error()
			continue
		}
		d.Versions[s.Name()] = version
		if t, ok := s.(systems.Trivet); ok && profiled != nil {
			t.Profiled = profiled.Of
			s = t
		}
		chosen = append(chosen, s)
	}
	if len(asked) > 0 {
		return nil, fmt.Errorf("-systems: %q is none of %s, or there twice", asked[0], strings.Join(known, ", "))
	}
	return chosen, nil
}

// write writes the report and the plots and, where it is asked for, the document.
func (f *flags) write(d *report.Data) error {
	if err := d.WritePlots(f.out); err != nil {
		return err
	}
	text := filepath.Join(f.out, "report.md")
	if err := os.WriteFile(text, []byte("# Side by side\n\n"+d.Markdown("")), 0o644); err != nil {
		return err
	}
	log.Printf("report: %s", text)
	if n := d.Failed(); n > 0 {
		return fmt.Errorf("%d measurements failed, as the report says; no document was changed", n)
	}
	if f.docs == "" {
		return nil
	}
	if err := report.WriteSection(f.docs, d.Markdown(f.plots)); err != nil {
		return err
	}
	return d.WritePlots(filepath.Join(filepath.Dir(f.docs), f.plots))
}

// Command bench runs the same workloads against Trivet, etcd, PostgreSQL and Redis on one machine, and compares them.
//
// make bench-peers runs it. README.md describes the workloads and flags.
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
	trivet, systems, rows, dir, out, from string
	cpuProfile, memProfile, pgo           string
	port, keys, rounds, failovers         int
	warmup, measure                       time.Duration
	quick, perf                           bool
}

func parse(args []string) (*flags, error) {
	f := &flags{}
	set := flag.NewFlagSet("bench", flag.ContinueOnError)
	set.StringVar(&f.trivet, "trivet", "../../bin/trivet", "path of the trivet binary")
	set.StringVar(&f.systems, "systems", "trivet,etcd,postgres,redis", "systems to measure; those that are not installed are skipped")
	set.StringVar(&f.rows, "rows", "", "regular expression that selects rows by ID, such as put-64|txn-64 (default: all)")
	set.StringVar(&f.dir, "dir", "", "directory on the disk to measure (default: the temporary directory)")
	set.StringVar(&f.out, "out", "../../bench-report", "directory for report.json, report.md and the plots")
	set.StringVar(&f.from, "from", "", "comma-separated report.json files from one machine to merge into a report, without measuring")
	set.IntVar(&f.port, "port", 0, "first port for the servers (default: any free ports)")
	set.StringVar(&f.cpuProfile, "cpuprofile", "", "write a CPU profile of the load generator and its clients to this file")
	set.StringVar(&f.memProfile, "memprofile", "", "write an allocation profile of the load generator and its clients to this file")
	set.StringVar(&f.pgo, "pgo", "", "with -systems trivet: write a CPU profile of the servers to this file, for profile-guided optimization")
	set.BoolVar(&f.perf, "perf", false, "with -systems trivet: sample the machine with Linux perf and write where.md; this lowers the results")
	set.BoolVar(&f.quick, "quick", false, "run one short round with fewer keys")
	set.IntVar(&f.keys, "keys", 0, "override the number of keys, in rows that do not specify one")
	set.IntVar(&f.rounds, "rounds", 0, "override the number of rounds")
	set.IntVar(&f.failovers, "failovers", 0, "override the number of leader kills per client")
	set.DurationVar(&f.warmup, "warmup", 0, "override the warm-up time of each workload")
	set.DurationVar(&f.measure, "measure", 0, "override the measured time of each workload")
	if err := set.Parse(args); err != nil {
		return nil, err
	}
	switch {
	case set.NArg() > 0:
		return nil, fmt.Errorf("unknown argument %q", set.Arg(0))
	case f.pgo != "" && (f.systems != "trivet" || f.perf || f.from != ""):
		return nil, errors.New("-pgo requires -systems trivet, and cannot be combined with -perf or -from")
	case f.keys != 0 && f.keys <= 100:
		return nil, errors.New("-keys must be greater than 100")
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
	if f.keys > 0 {
		p.Keys = f.keys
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

// write writes the report and the plots.
func (f *flags) write(d *report.Data) error {
	if err := d.WritePlots(f.out); err != nil {
		return err
	}
	text := filepath.Join(f.out, "report.md")
	if err := os.WriteFile(text, []byte("# Side by side\n\n"+d.Markdown()), 0o644); err != nil {
		return err
	}
	log.Printf("report: %s", text)
	if n := d.Failed(); n > 0 {
		return fmt.Errorf("%d measurements failed; see the report", n)
	}
	return nil
}

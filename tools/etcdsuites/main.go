// Command etcdsuites runs the test suites of programs that speak to etcd: first on etcd,
// where they prove themselves, then on Trivet. What passes on etcd and not on Trivet fails
// the run, unless it is about something that differs on purpose.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"trivet/etcdsuites/internal/cluster"
)

// A suite is the tests of one program.
type suite struct {
	name string
	// prepare makes ready what both runs share, in a folder of the suite's own.
	prepare func(ctx context.Context, r *runner) error
	// run runs the tests on one system.
	run func(ctx context.Context, r *runner, system string) (results, error)
	// differs are tests that need what Trivet does otherwise on purpose, with the reason.
	differs []exception
}

// exception are tests that do not pass on Trivet, and need not.
type exception struct {
	tests  *regexp.Regexp
	reason string
}

var suites = []suite{etcdGoSuite, etcdctlSuite, kubernetesSuite, controlPlaneSuite, corednsSuite, pythonSuite, patroniSuite}

// results has for each test whether it passed. What was skipped is not in it.
type results map[string]bool

// runner is what suites get.
type runner struct {
	program string // this one
	trivet  string // the binary under test
	dir     string // a folder of the suite's own, empty at first
	source  string // the folder of this program's source
	kube    string // the directory of the Kubernetes binaries; empty to search PATH
	kills   int    // how often the leader of Patroni's store is killed
	log     func(format string, args ...any)
}

// environment is that of a test process, for the package given.
func (r *runner) environment(system string) []string {
	return append(os.Environ(), "TRIVET_ETCDSUITES_PROGRAM="+r.program, systemEnv+"="+system, binaryEnv+"="+r.trivet)
}

func main() {
	cluster.RunIfMember()
	if len(os.Args) > 1 && os.Args[1] == "cluster" {
		if err := serveCluster(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	var names []string
	for _, s := range suites {
		names = append(names, s.name)
	}
	binary := flag.String("trivet", "../../bin/trivet", "the program under test")
	only := flag.String("suites", strings.Join(names, ","), "which to run")
	systems := flag.String("systems", "etcd,trivet", "what to run them on")
	keep := flag.String("keep", "", "folder for what the suites print and use; by default a temporary one, removed at the end")
	kills := flag.Int("kills", 20, "how often the leader of Patroni's store is killed")
	kube := flag.String("kube", "", "directory with kube-apiserver and kube-controller-manager; by default PATH is searched")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ok, err := run(ctx, runner{trivet: *binary, kube: *kube, kills: *kills}, strings.Split(*only, ","), strings.Split(*systems, ","), *keep)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	if err != nil || !ok {
		os.Exit(1)
	}
}

func run(ctx context.Context, r runner, only, systems []string, dir string) (ok bool, err error) {
	r.log = func(format string, args ...any) {
		fmt.Printf("%s  %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
	}
	if r.program, err = os.Executable(); err != nil {
		return false, err
	}
	if r.trivet, err = filepath.Abs(r.trivet); err != nil {
		return false, err
	}
	if r.source, err = filepath.Abs("."); err != nil {
		return false, err
	}
	if dir == "" {
		if dir, err = os.MkdirTemp("", "etcdsuites"); err != nil {
			return false, err
		}
		defer os.RemoveAll(dir)
	} else if dir, err = filepath.Abs(dir); err != nil {
		return false, err
	}
	ok = true
	table := []string{"| suite | passes on etcd | passes on Trivet | differs on purpose |", "| --- | --- | --- | --- |"}
	for _, s := range suites {
		if !slices.Contains(only, s.name) {
			continue
		}
		r.dir = filepath.Join(dir, s.name)
		if err := os.MkdirAll(r.dir, 0o755); err != nil {
			return false, err
		}
		row, good := r.compare(ctx, s, systems)
		table, ok = append(table, row), ok && good
		if ctx.Err() != nil {
			return false, ctx.Err()
		}
	}
	fmt.Println("\n" + strings.Join(table, "\n"))
	return ok, nil
}

// compare runs a suite on the systems and returns its row of the table.
func (r *runner) compare(ctx context.Context, s suite, systems []string) (row string, ok bool) {
	failed := func(err error) (string, bool) {
		r.log("%s: %v", s.name, err)
		return fmt.Sprintf("| %s | could not run: %s | | |", s.name, strings.ReplaceAll(err.Error(), "\n", " ")), false
	}
	if s.prepare != nil {
		if err := s.prepare(ctx, r); err != nil {
			return failed(err)
		}
	}
	on := make(map[string]results)
	cells := map[string]string{"etcd": "not run", "trivet": "not run"}
	for _, system := range systems {
		began := time.Now()
		r.log("%s on %s", s.name, system)
		all, err := s.run(ctx, r, system)
		if err != nil {
			return failed(err)
		}
		on[system] = all
		passed := all.passed()
		cells[system] = fmt.Sprintf("%d of %d", len(passed), len(all))
		r.log("%s on %s: %s, %v", s.name, system, cells[system], time.Since(began).Round(time.Second))
		if len(passed) == 0 {
			return failed(fmt.Errorf("no test passes on %s", system))
		}
		for _, name := range all.failures() {
			if system == "etcd" || s.reason(name) == "" {
				r.log("%s on %s: failed: %s", s.name, system, name)
			}
		}
	}
	ok, purpose := true, 0
	if on["etcd"] != nil && on["trivet"] != nil {
		used := make(map[string]bool) // reasons
		for _, name := range on["etcd"].passed() {
			if on["trivet"][name] {
				continue
			}
			if reason := s.reason(name); reason != "" {
				used[reason] = true
				purpose++
				continue
			}
			r.log("%s: PASSES ON ETCD AND NOT ON TRIVET: %s", s.name, name)
			ok = false
		}
		for _, e := range s.differs {
			if !used[e.reason] {
				r.log("%s: take this out of the suite's list differs, no test needs it: %s", s.name, e.reason)
				ok = false
			}
		}
	}
	return fmt.Sprintf("| %s | %s | %s | %d |", s.name, cells["etcd"], cells["trivet"], purpose), ok
}

// reason returns why a test need not pass on Trivet; nothing if it must.
func (s suite) reason(test string) string {
	for _, e := range s.differs {
		if e.tests.MatchString(test) {
			return e.reason
		}
	}
	return ""
}

func (r results) passed() []string   { return r.with(true) }
func (r results) failures() []string { return r.with(false) }

func (r results) with(passed bool) (names []string) {
	for name, p := range r {
		if p == passed {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

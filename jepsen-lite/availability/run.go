package availability

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"trivet/jepsen-lite/service"
)

// Config selects and configures the scenarios.
type Config struct {
	// Binary is the path of trivet.
	Binary string
	// Dir receives a directory of logs for each scenario.
	Dir string
	// HAProxyConfig is the text of deploy/haproxy/trivet.cfg.
	HAProxyConfig string
	// Scenarios matches the names of those to run.
	Scenarios *regexp.Regexp
	// Duration is how long each fault is measured, after service.Grace.
	Duration time.Duration
	// Seed determines the requests and the follower.
	Seed uint64
	// Pool, if set, receives every result.
	Pool *Pool
}

// measurement produces one row of a table, on a new cluster.
type measurement struct {
	name string
	// columns are the headings of its table.
	columns []string
	measure func(context.Context, *trial) (row, error)
}

type row struct {
	// cells is the Markdown after the row's name.
	cells string
	// figures are the numbers that the page pools, by name.
	figures  map[string]float64
	findings []string
}

// require adds a finding unless a percentage of the requests succeeded.
func (r *row) require(when string, result service.Result, percent int) {
	if result.Requests == 0 || 100*result.Succeeded < percent*result.Requests {
		r.findings = append(r.findings, fmt.Sprintf("%s, %d of %d requests succeeded: %v", when, result.Succeeded, result.Requests, result.LastError))
	}
}

func measurements() (list []measurement) {
	for _, p := range passes {
		for _, s := range scenarios() {
			list = append(list, p.measurement(s))
		}
	}
	for _, p := range busyPaths {
		list = append(list, measurement{p.name, busyColumns, p.measure})
	}
	list = append(list, measurement{"connections:haproxy", connectionsColumns, measureConnections})
	return append(list, failovers()...)
}

// Run prints the tables in Markdown, one row at a time. It reports false if a fault caused lasting
// failures, a lost holding or a needless election. Merely missing the target is only marked, because that
// also depends on the machine. If a trial cannot be completed, Run makes the others and then returns its error.
func Run(ctx context.Context, config Config, out io.Writer) (available bool, err error) {
	chosen := slices.DeleteFunc(measurements(), func(m measurement) bool { return !config.Scenarios.MatchString(m.name) })
	if len(chosen) == 0 {
		return false, fmt.Errorf("no scenario matches %q", config.Scenarios)
	}
	if err := checkPrerequisites(chosen); err != nil {
		return false, err
	}
	fmt.Fprintf(out, "Percent of requests that succeeded / took under %v, from %v into the fault. Bold misses 99.9 / 95.\n", service.Quick, service.Grace)
	var findings []string
	var incomplete error
	for i, m := range chosen {
		if i == 0 || !slices.Equal(m.columns, chosen[i-1].columns) {
			fmt.Fprint(out, "\n", tableHeader(slices.Concat(m.columns, []string{"CPU before the fault"})...))
		}
		t := &trial{Config: config, dir: filepath.Join(config.Dir, fmt.Sprintf("%02d-%s", i+1, strings.ReplaceAll(m.name, ":", "-")))}
		if err := os.Mkdir(t.dir, 0o755); err != nil {
			return false, err
		}
		r, err := t.run(ctx, m)
		if ctx.Err() != nil {
			return false, ctx.Err()
		}
		if err != nil {
			incomplete = errors.Join(incomplete, fmt.Errorf("%s: %w; logs are in %s", m.name, err, t.dir))
			fmt.Fprintf(out, "| %s | **not completed** |\n", m.name)
		} else {
			fmt.Fprintf(out, "| %s |%s %s |\n", m.name, r.cells, describeCPU(t.cpuPercent))
		}
		for _, finding := range r.findings {
			findings = append(findings, m.name+": "+finding)
		}
		if config.Pool != nil {
			failed := err != nil || len(r.findings) > 0
			if err := config.Pool.add(result{Scenario: m.name, Figures: r.figures, CPUPercent: t.cpuPercent, Failed: failed}); err != nil {
				return false, err
			}
		}
	}
	for _, finding := range findings {
		fmt.Fprintf(out, "\n%s\n", finding)
	}
	return len(findings) == 0 && incomplete == nil, incomplete
}

// checkPrerequisites fails before the first trial, so that a missing program is not pooled as a failed trial.
func checkPrerequisites(chosen []measurement) error {
	for _, m := range chosen {
		var err error
		switch {
		case strings.HasPrefix(m.name, "failover:etcd:"):
			_, err = exec.LookPath("etcd")
		case strings.HasPrefix(m.name, "failover:"):
		case os.Geteuid() != 0:
			err = errors.New("it needs root")
		default:
			_, err = exec.LookPath("haproxy")
		}
		if err != nil {
			return fmt.Errorf("cannot run %s: %w", m.name, err)
		}
	}
	return nil
}

// tableHeader begins a Markdown table with a column of names, followed by columns of numbers.
func tableHeader(columns ...string) string {
	return "| " + strings.Join(columns, " | ") + " |\n| --- |" + strings.Repeat(" ---: |", len(columns)-1) + "\n"
}

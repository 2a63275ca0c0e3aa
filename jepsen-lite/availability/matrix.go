package availability

import (
	"context"
	"fmt"
	"io"
	"os"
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
}

// measurement produces one row of a table, on a new cluster.
type measurement struct {
	name, header string
	measure      func(context.Context, *trial) (row, error)
}

type row struct {
	// cells is the Markdown after the row's name.
	cells    string
	findings []string
}

// require adds a finding unless a percentage of the requests succeeded.
func (r *row) require(when string, result service.Result, percent int) {
	if result.Requests == 0 || 100*result.Succeeded < percent*result.Requests {
		r.findings = append(r.findings, fmt.Sprintf("%s, %d of %d requests succeeded: %v", when, result.Succeeded, result.Requests, result.LastError))
	}
}

func measurements(totals summary) (list []measurement) {
	header := "| Scenario |"
	for _, p := range paths {
		header += " " + p.name + " |"
	}
	header += " Elections | Until then, HAProxy | Watch delay, HAProxy |\n| --- |" + strings.Repeat(" ---: |", len(paths)+3) + "\n"
	for _, s := range scenarios() {
		list = append(list, measurement{s.name, header, func(ctx context.Context, t *trial) (row, error) {
			t.scenario = s
			o, err := t.observe(ctx)
			if err != nil {
				return row{}, err
			}
			totals.add(s.name, o)
			return row{o.row(), o.findings(s)}, nil
		}})
	}
	for _, p := range busyPaths {
		list = append(list, measurement{p.name, busyHeader, p.measure})
	}
	return append(list, measurement{"connections:haproxy", connectionsHeader, measureConnections})
}

// Run prints the tables in Markdown, one row at a time. It reports false if a fault caused lasting
// failures, a lost holding or a needless election. Merely missing the target is only marked, because that
// also depends on the machine.
func Run(ctx context.Context, config Config, out io.Writer) (available bool, err error) {
	totals := make(summary, len(paths))
	chosen := slices.DeleteFunc(measurements(totals), func(m measurement) bool { return !config.Scenarios.MatchString(m.name) })
	if len(chosen) == 0 {
		return false, fmt.Errorf("no scenario matches %q", config.Scenarios)
	}
	fmt.Fprintf(out, "Percent of requests that succeeded / took under %v, from %v into the fault. Bold misses 99.9 / 95.\n", service.Quick, service.Grace)
	var findings []string
	for i, m := range chosen {
		if i == 0 || m.header != chosen[i-1].header {
			fmt.Fprint(out, "\n", m.header)
		}
		t := &trial{Config: config, dir: filepath.Join(config.Dir, strings.ReplaceAll(m.name, ":", "-"))}
		if err := os.Mkdir(t.dir, 0o755); err != nil {
			return false, err
		}
		r, err := t.run(ctx, m)
		if err != nil {
			return false, fmt.Errorf("%s: %w; logs are in %s", m.name, err, t.dir)
		}
		fmt.Fprintf(out, "| %s |%s\n", m.name, r.cells)
		for _, finding := range r.findings {
			findings = append(findings, m.name+": "+finding)
		}
	}
	totals.print(out)
	for _, finding := range findings {
		fmt.Fprintf(out, "\n%s\n", finding)
	}
	return len(findings) == 0, nil
}

func (o outcome) row() (row string) {
	for _, c := range o.cells {
		if c.steady.MeetsTarget() {
			row += fmt.Sprintf(" %v |", c.steady)
		} else {
			row += fmt.Sprintf(" **%v** |", c.steady)
		}
	}
	const haproxy = 2
	return row + fmt.Sprintf(" %d | %v | %v |", o.elections, o.cells[haproxy].onset, o.watch)
}

func (o outcome) findings(s scenario) (findings []string) {
	for i, c := range o.cells {
		if failed := c.late.Requests - c.late.Succeeded; !paths[i].advisory && 100*failed >= c.late.Requests {
			findings = append(findings, fmt.Sprintf("%s: %d of the last %d requests failed: %v", paths[i].name, failed, c.late.Requests, c.late.LastError))
		}
		if c.lost != nil {
			findings = append(findings, fmt.Sprintf("%s: %v", paths[i].name, c.lost))
		}
	}
	if o.watch.missed > 0 {
		findings = append(findings, fmt.Sprintf("HTTP watches through HAProxy missed %d changes", o.watch.missed))
	}
	if s.calm && o.elections > 0 {
		findings = append(findings, "there was an election although no member was at fault")
	}
	return findings
}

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

// Run prints the matrix in Markdown, one row at a time. It reports false if a fault caused lasting
// failures, a lost holding or a needless election. Merely missing the target is only marked, because that
// also depends on the machine.
func Run(ctx context.Context, config Config, out io.Writer) (available bool, err error) {
	chosen := slices.DeleteFunc(scenarios(), func(s scenario) bool { return !config.Scenarios.MatchString(s.name) })
	if len(chosen) == 0 {
		return false, fmt.Errorf("no scenario matches %q", config.Scenarios)
	}
	fmt.Fprintf(out, "Percent of requests that succeeded / took under %v, from %v into the fault. Bold misses 99.9 / 95.\n\n| Scenario |", service.Quick, service.Grace)
	for _, p := range paths {
		fmt.Fprintf(out, " %s |", p.name)
	}
	fmt.Fprintf(out, " Elections | Until then, HAProxy | Watch delay, HAProxy |\n| --- |%s\n", strings.Repeat(" ---: |", len(paths)+3))
	var findings []string
	for _, s := range chosen {
		t := &trial{Config: config, scenario: s, dir: filepath.Join(config.Dir, strings.ReplaceAll(s.name, ":", "-"))}
		if err := os.Mkdir(t.dir, 0o755); err != nil {
			return false, err
		}
		o, err := t.run(ctx)
		if err != nil {
			return false, fmt.Errorf("%s: %w; logs are in %s", s.name, err, t.dir)
		}
		fmt.Fprintf(out, "| %s |%s\n", s.name, o.row())
		findings = append(findings, o.findings(s)...)
	}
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
			findings = append(findings, fmt.Sprintf("%s, %s: %d of the last %d requests failed: %v", s.name, paths[i].name, failed, c.late.Requests, c.late.LastError))
		}
		if c.lost != nil {
			findings = append(findings, fmt.Sprintf("%s, %s: %v", s.name, paths[i].name, c.lost))
		}
	}
	if o.watch.missed > 0 {
		findings = append(findings, fmt.Sprintf("%s: HTTP watches through HAProxy missed %d changes", s.name, o.watch.missed))
	}
	if s.calm && o.elections > 0 {
		findings = append(findings, s.name+": there was an election although no member was at fault")
	}
	return findings
}

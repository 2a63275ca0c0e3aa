package availability

import (
	"context"
	"fmt"
)

// pass is a set of paths that are loaded at the same time. Each pass runs every scenario.
type pass struct {
	paths []path
	// haproxy means that the pass includes haproxyPath, and also has watches through HAProxy.
	haproxy bool
}

// All paths at once would starve the members of a machine with two cores, above all when a fault makes the
// clients open new TLS connections.
var passes = []pass{
	{paths: []path{goPath, balancedPath, haproxyPath, etcdPath}, haproxy: true},
	{paths: []path{typeScriptPath, pythonPath}},
}

func (p pass) measurement(s scenario) measurement {
	columns := []string{"Scenario"}
	for _, path := range p.paths {
		columns = append(columns, path.name)
	}
	columns = append(columns, "Elections", "Longest gap in writes")
	if p.haproxy {
		columns = append(columns, "Until then, HAProxy", "Watch delay, HAProxy")
	}
	return measurement{s.name, columns, func(ctx context.Context, t *trial) (row, error) {
		t.scenario = s
		o, err := t.observe(ctx, p)
		return o.row(s), err
	}}
}

func (o outcome) row(s scenario) row {
	if len(o.cells) == 0 {
		return row{}
	}
	r := row{figures: map[string]float64{gapFigure: o.writeGap.Seconds()}, findings: o.findings(s)}
	var haproxyCells string
	for _, c := range o.cells {
		r.figures[c.name] = c.steady.Percent()
		switch {
		case s.inSnapshot: // there is no quorum for a time that depends on the size of the data
			r.cells += " no target |"
		case c.steady.MeetsTarget():
			r.cells += fmt.Sprintf(" %v |", c.steady)
		default:
			r.cells += fmt.Sprintf(" **%v** |", c.steady)
		}
		if c.name == haproxyPath.name {
			r.figures[onsetFigure], r.figures[watchFigure] = c.onset.Percent(), o.watch.delay.Seconds()
			haproxyCells = fmt.Sprintf(" %v | %v |", c.onset, o.watch)
		}
	}
	r.cells += fmt.Sprintf(" %d | %.1f s |%s", o.elections, o.writeGap.Seconds(), haproxyCells)
	return r
}

func (o outcome) findings(s scenario) (findings []string) {
	for _, c := range o.cells {
		if failed := c.late.Requests - c.late.Succeeded; !c.advisory && 100*failed >= c.late.Requests {
			findings = append(findings, fmt.Sprintf("%s: %d of the last %d requests failed: %v", c.name, failed, c.late.Requests, c.late.LastError))
		}
		if c.lost != nil {
			findings = append(findings, fmt.Sprintf("%s: %v", c.name, c.lost))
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

package availability

import (
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
)

// These are the names of the figures in a result. A path's success rate has the name of the path.
const (
	onsetFigure       = "percent through HAProxy at the onset"
	watchFigure       = "seconds of watch delay"
	gapFigure         = "seconds without writes"
	keptFigure        = "percent of the peak kept"
	recoveredFigure   = "percent after a fault"
	restartFigure     = "percent during the restart"
	burstFigure       = "seconds for a burst"
	connectionsFigure = "percent on new connections"
)

// scale says how the figures of one kind are ranked and printed.
type scale struct {
	lowerIsBetter bool
	// target is the worst acceptable figure, or 0 if there is none.
	target float64
	// format rounds toward the worse figure.
	format func(float64) string
}

func percent(target float64) scale {
	return scale{target: target, format: func(v float64) string { return fmt.Sprint(v, "%") }}
}

func seconds(target float64) scale {
	return scale{true, target, func(v float64) string { return fmt.Sprintf("%.1f s", math.Ceil(10*v)/10) }}
}

var milliseconds = scale{true, 0, func(v float64) string { return fmt.Sprintf("%.0f ms", math.Ceil(1000*v)) }}

func (s scale) worstFirst(figures ...float64) []float64 {
	sorted := slices.Sorted(slices.Values(figures))
	if s.lowerIsBetter {
		slices.Reverse(sorted)
	}
	return sorted
}

// worst prints the worst of the figures, in bold if it misses the target.
func (s scale) worst(figures []float64) string {
	worst := s.worstFirst(figures...)[0]
	if s.target != 0 && s.worstFirst(worst, s.target)[0] != s.target {
		return "**" + s.format(worst) + "**"
	}
	return s.format(worst)
}

// tables condenses the results of a pool.
type tables struct {
	results []result
	// missing has the scenarios that lacked a figure which a cell needs.
	missing map[string]bool
}

// minTrialsForMedian is the lowest number of trials whose median can differ from the worst.
const minTrialsForMedian = 3

// summary is one measure of one row. The median is empty if a scenario had too few trials.
type summary struct{ median, worst string }

// summarize condenses the named figures of all scenarios that match a pattern into the worst of their
// medians, and the worst in any trial. The median of an even number of trials is the worse of the middle two.
func (t tables) summarize(pattern string, s scale, figures ...string) summary {
	var medians, all []float64
	hasMedian := true
	selected := regexp.MustCompile(pattern)
	for _, m := range measurements() {
		if !selected.MatchString(m.name) {
			continue
		}
		for _, figure := range figures {
			values := t.values(m.name, figure)
			if len(values) == 0 {
				t.missing[m.name] = true
				continue
			}
			hasMedian = hasMedian && len(values) >= minTrialsForMedian
			medians, all = append(medians, s.worstFirst(values...)[(len(values)-1)/2]), append(all, values...)
		}
	}
	if len(all) == 0 {
		return summary{}
	}
	if !hasMedian {
		return summary{worst: s.worst(all)}
	}
	return summary{s.worst(medians), s.worst(all)}
}

func (t tables) values(scenario, figure string) (values []float64) {
	for _, r := range t.results {
		if value, ok := r.Figures[figure]; ok && r.Scenario == scenario {
			values = append(values, value)
		}
	}
	return values
}

// pageParts returns the generated parts of docs/availability.md by name. They are valid only if no scenario is missing.
func pageParts(commit string, results []result) (parts map[string]string, missing []string) {
	t := tables{results, map[string]bool{}}
	parts = map[string]string{"faults": t.faults(), "gaps": t.gaps(), "busy": t.busy(), "conditions": t.conditions(commit)}
	return parts, slices.Sorted(maps.Keys(t.missing))
}

// summaryRow has one summary for each measure of its table.
type summaryRow struct {
	title     string
	summaries []summary
}

func rowOf(title string, summaries ...summary) summaryRow { return summaryRow{title, summaries} }

// summaryTable prints two columns for a measure that has a median in any row, and otherwise one.
func summaryTable(subject string, measures []string, rows ...summaryRow) string {
	header, lines := []string{subject}, make([]string, len(rows))
	for m, measure := range measures {
		hasMedian := slices.ContainsFunc(rows, func(r summaryRow) bool { return r.summaries[m].median != "" })
		if hasMedian {
			header = append(header, measure+", median", "Worst")
		} else {
			header = append(header, measure)
		}
		for i, r := range rows {
			if hasMedian {
				lines[i] += " | " + r.summaries[m].median
			}
			lines[i] += " | " + r.summaries[m].worst
		}
	}
	table := tableHeader(header...)
	for i, r := range rows {
		table += "| " + r.title + lines[i] + " |\n"
	}
	return table
}

func (t tables) faults() string {
	const member = `^(tls:)?(leader|follower):`
	var targeted, others []summaryRow
	for _, group := range []struct{ title, pattern string }{
		{"No fault", `^none$`},
		{"A member crashes", member + `kill`},
		{"A member hangs", member + `pause`},
		{"A member is cut off from a peer, or from all", member + `(isolated|one-way)`},
		{"A member loses 10% of its packets", member + `loss`},
		{"A member loses all large packets", member + `black-hole`},
		{"A disk is slow, hung or full", member + `.*-disk`},
		{"A member is starved of CPU", member + `slow-cpu`},
		{"Two of five members are faulty", `^five:`},
		{"A stall or an overload, counted from its end", `^after:`},
	} {
		targeted = append(targeted, rowOf(group.title,
			t.summarize(group.pattern, percent(99.9), goPath.name, balancedPath.name, haproxyPath.name, typeScriptPath.name, pythonPath.name),
			t.summarize(group.pattern, seconds(watchTarget.Seconds()), watchFigure)))
		others = append(others, rowOf(group.title,
			t.summarize(group.pattern, percent(0), onsetFigure),
			t.summarize(group.pattern, percent(0), etcdPath.name)))
	}
	return summaryTable("Fault", []string{"Requests", "Watch delay"}, targeted...) + "\n" +
		summaryTable("Fault", []string{"First 3 s", "etcd's client"}, others...)
}

func (t tables) gaps() string {
	gap := func(pattern string) summary { return t.summarize(pattern, milliseconds, gapFigure) }
	return summaryTable("Fault", []string{"Trivet", "etcd"},
		rowOf("The leader is killed (`kill -9`)", gap(`^failover:trivet:kill`), gap(`^failover:etcd:kill`)),
		rowOf("The leader hangs (`SIGSTOP`)", gap(`^failover:trivet:pause`), gap(`^failover:etcd:pause`)),
		rowOf(fmt.Sprintf("The leader fails while it sends a snapshot of %d MiB", dataMiB), gap(`^snapshot:`), summary{worst: "Not measured"}))
}

func (t tables) busy() string {
	both := func(title string, s scale, figure string) summaryRow {
		return rowOf(title, t.summarize(`^busy:haproxy`, s, figure), t.summarize(`^busy:(go|typescript|python)`, s, figure))
	}
	return summaryTable("Measure", []string{"HAProxy", "Official clients"},
		both("Throughput at twice the peak load, as a share of the peak", percent(keptPercent), keptFigure),
		both("Successful requests, 3 to 6 s after an overload, a pause, a restart or a crash", percent(recoveredPercent), recoveredFigure),
		both("Successful requests during a rolling restart", percent(0), restartFigure),
		rowOf("Successful requests that each open a connection", t.summarize(`^connections:`, percent(99), connectionsFigure), summary{}),
		rowOf(fmt.Sprintf("Time to serve a burst of %d new connections", burstRequests), t.summarize(`^connections:`, seconds(0), burstFigure), summary{}))
}

// conditions lists what was measured on which machine, and the trials whose figures do not tell everything.
func (t tables) conditions(commit string) string {
	var machines, saturated, failed []string
	for _, r := range t.results {
		machines = append(machines, r.Machine)
		if r.CPUPercent >= saturatedPercent {
			saturated = append(saturated, "`"+r.Scenario+"`")
		}
		if r.Failed {
			failed = append(failed, "`"+r.Scenario+"`")
		}
	}
	runs := len(t.results)
	for _, s := range scenarios() {
		for _, p := range passes {
			runs = min(runs, len(t.values(s.name, p.paths[0].name)))
		}
	}
	distinct := func(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
	count := func(trials []string) string {
		if len(trials) == 0 {
			return "none"
		}
		return fmt.Sprintf("%d, in %s", len(trials), strings.Join(distinct(trials), ", "))
	}
	return fmt.Sprintf("- Commit: `%s`.\n", commit) +
		fmt.Sprintf("- Machine: %s.\n", strings.Join(distinct(machines), "; ")) +
		fmt.Sprintf("- Runs of all faults: %d. Trials in total: %d.\n", runs, len(t.results)) +
		fmt.Sprintf("- Trials in which the machine was saturated before the fault: %s.\n", count(saturated)) +
		fmt.Sprintf("- Trials that failed a check or were not completed: %s.\n", count(failed))
}

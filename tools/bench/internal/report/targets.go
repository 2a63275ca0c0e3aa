package report

import (
	"fmt"
	"strings"

	"trivet/bench/internal/rows"
)

// Targets returns what Trivet is to reach and what it has reached.
func (d *Data) Targets() string {
	var b strings.Builder
	b.WriteString("| | plain HTTP | to reach | | Go client | to reach | | Go's net/http | to reach | | etcd's Go client | to reach | |\n| --- |" +
		strings.Repeat(" ---: | ---: | --- |", 4) + "\n")
	for _, row := range d.Rows {
		if len(row.Targets) == 0 {
			continue
		}
		title := row.Title
		if row.Base != "" {
			title += ", to that at the fewest keys in the same round"
		}
		fmt.Fprintf(&b, "| %s |", title)
		for _, way := range []string{"http", "go", "nethttp", "etcd"} {
			b.WriteString(d.targetText(row, way))
		}
		b.WriteString("\n")
	}
	return b.String()
}

func (d *Data) targetText(row rows.Row, way string) string {
	target, has := row.Targets[way]
	if !has {
		return " | | |"
	}
	return d.verdictText(row, Column{"trivet", way}, Column{rows.BaseSystem, rows.BaseWay}, target)
}

// RedisTargets returns what the Go client is to reach beside Redis, and what it has; "" if they were not measured together.
func (d *Data) RedisTargets() string {
	var b strings.Builder
	trivet, redis := Column{"trivet", "go"}, Column{"redis", "go"}
	for _, row := range d.Rows {
		if _, measured := d.ratioTo(row, trivet, redis); measured && row.ToRedis > 0 {
			fmt.Fprintf(&b, "| %s |%s\n", row.Title, d.verdictText(row, trivet, redis, row.ToRedis))
		}
	}
	if b.Len() == 0 {
		return ""
	}
	return "| | Go client, to Redis | to reach | |\n| --- | ---: | ---: | --- |\n" + b.String()
}

// verdictText returns three cells: the ratio of one column to another, its target, and whether that is reached.
//
// Systems are measured minutes apart, so other work on the machine may slow most rounds of one and none of the other. It never makes a
// round faster. So the verdict is "unclear" unless the best round of each leads to the same one.
func (d *Data) verdictText(row rows.Row, c, to Column, target float64) string {
	sign := "≥"
	if row.Lower {
		sign = "≤"
	}
	ratio, measured := d.ratioTo(row, c, to)
	if !measured {
		return fmt.Sprintf(" – | %s %s× | not measured |", sign, Ratio(target))
	}
	verdict := "no"
	if Reached(row, ratio, target) {
		verdict = "yes"
	}
	if !row.Own && row.Base == "" { // the others compare what was measured in turns
		if best, _ := d.bestRounds(row).ratioTo(row, c, to); Reached(row, best, target) != Reached(row, ratio, target) {
			verdict = fmt.Sprintf("unclear (best rounds: %s×)", ratioBeside(row, best, target))
		}
	}
	return fmt.Sprintf(" %s× | %s %s× | %s |", ratioBeside(row, ratio, target), sign, Ratio(target), verdict)
}

// ratioBeside is Ratio, with more digits if a miss would look like the target.
func ratioBeside(row rows.Row, ratio, target float64) string {
	if !Reached(row, ratio, target) && Ratio(ratio) == Ratio(target) {
		return fmt.Sprintf("%.4g", ratio)
	}
	return Ratio(ratio)
}

// Reached says whether a ratio is as good as a target.
func Reached(row rows.Row, ratio, target float64) bool {
	if row.Lower {
		return ratio <= target
	}
	return ratio >= target
}

package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Details returns a table of every closed loop: latencies, and the CPU time that an
// operation costs servers and client; empty where there are none.
func (d *Data) Details() string {
	var b strings.Builder
	for _, row := range d.Rows {
		title := row.Title
		for _, c := range d.columns() {
			v := d.cell(row.ID, c)
			l := v.median.Load
			if v.n == 0 || l == nil || l.Ops == 0 {
				continue
			}
			ms := func(t time.Duration) string { return Number(t.Seconds() * 1000) }
			micros := func(seconds float64) string { return Number(seconds * 1e6 / float64(l.Ops)) }
			fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s | %s | %s | %s |\n", title, c.Name(), Number(l.OpsPerSecond),
				ms(l.P50), ms(l.P95), ms(l.P99), ms(l.Max), micros(l.ServerCPU), micros(l.ClientCPU))
			title = ""
		}
	}
	if b.Len() == 0 {
		return ""
	}
	return "| | | ops/s | p50 ms | p95 ms | p99 ms | max ms | servers, CPU µs an op | client, CPU µs an op |\n" +
		"| --- | --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: |\n" + b.String()
}

// Further returns the figures that belong to a row and are not its value, a line
// each; empty where there are none.
func (d *Data) Further() string {
	var b strings.Builder
	for _, row := range d.Rows {
		for _, c := range d.columns() {
			v := d.cell(row.ID, c)
			if v.n == 0 || len(v.median.Details)+len(v.median.Samples) == 0 {
				continue
			}
			var parts []string
			for _, name := range slices.Sorted(maps.Keys(v.median.Details)) {
				parts = append(parts, strings.ReplaceAll(name, "_", " ")+" "+Number(v.median.Details[name]))
			}
			if len(v.median.Samples) > 0 {
				var samples []string
				for _, s := range v.median.Samples {
					samples = append(samples, Number(s))
				}
				parts = append(parts, "single values "+strings.Join(samples, " "))
			}
			fmt.Fprintf(&b, "- %s, %s: %s\n", row.Title, c.Name(), strings.Join(parts, "; "))
		}
	}
	return b.String()
}

// Failed is how many measurements have no value though they should.
func (d *Data) Failed() (n int) {
	for _, r := range d.Results {
		if r.Error != "" {
			n++
		}
	}
	return n
}

// Failures returns what has no value though it should, a line each, and what was left
// out; empty where there is nothing.
func (d *Data) Failures() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(d.LeftOut)) {
		fmt.Fprintf(&b, "- %s was left out: %s\n", name, d.LeftOut[name])
	}
	for _, r := range d.Results {
		if r.Error != "" {
			run := ""
			if r.Run > 0 {
				run = fmt.Sprintf("run %d, ", r.Run)
			}
			fmt.Fprintf(&b, "- %s, %s, %sround %d failed: %s\n", r.Row, Column{r.System, r.Way}.Name(), run, r.Round, strings.ReplaceAll(r.Error, "\n", " "))
		}
	}
	return b.String()
}

// Setting says what was measured, when and on what.
func (d *Data) Setting() string {
	var b strings.Builder
	pieces := ""
	if len(d.Runs) > 1 {
		pieces = fmt.Sprintf(", in %d runs of some rows each", len(d.Runs))
	}
	fmt.Fprintf(&b, "%s, in %v%s, on %d cores (%s), %d MiB of memory, Linux %s, %s; an fdatasync of a 4 KiB append took %s ms there (median).\n",
		d.Began.UTC().Format("2006-01-02"), d.Took.Round(time.Minute), pieces, d.Machine.Cores, d.Machine.CPU, d.Machine.MemoryMiB, d.Machine.Kernel, d.Machine.Go, Number(d.Machine.SyncMS))
	var versions []string
	for _, name := range slices.Sorted(maps.Keys(d.Versions)) {
		versions = append(versions, name+" "+d.Versions[name])
	}
	fmt.Fprintf(&b, "Versions: %s.\n", strings.Join(versions, ", "))
	fmt.Fprintf(&b, "Closed loops of %v after %v of warming up, the median of %d rounds; %d kills for each way.\n", d.Plan.Measure, d.Plan.Warmup, d.Plan.Rounds, d.Plan.Failovers)
	if len(d.Runs) > 1 {
		b.WriteString("That is in each run: a value is the median of all rounds there are, a ratio that of the runs' ratios, where a run has both systems.\n")
	}
	if d.Unfinished {
		b.WriteString("\n**This run was broken off: some rows have fewer rounds than that, or none.**\n")
	}
	if d.Quick {
		b.WriteString("\n**This was a quick run: it shows that everything works, and no more than roughly where it stands.**\n")
	}
	return b.String()
}

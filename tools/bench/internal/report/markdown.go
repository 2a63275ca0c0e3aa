package report

import (
	"fmt"
	"strings"
)

// Markdown returns the report. It links to plots in its own directory.
func (d *Data) Markdown() string {
	var b strings.Builder
	b.WriteString(d.Setting() + "\nEach value is followed by its ratio to etcd through its Go client in the same row.\n\n" + d.Table())
	b.WriteString(d.scaling())
	for _, p := range d.Plots() {
		fmt.Fprintf(&b, "\n![%s](%s)\n", p.Title, p.Name)
	}
	if details := d.Details(); details != "" {
		b.WriteString("\n<details><summary>Latencies and CPU time of every closed loop</summary>\n\n" + details + "\n</details>\n")
	}
	if further := d.Further(); further != "" {
		b.WriteString("\n<details><summary>Further figures</summary>\n\n" + further + "\n</details>\n")
	}
	if failures := d.Failures(); failures != "" {
		b.WriteString("\nNot measured:\n\n" + failures)
	}
	return b.String()
}

// scaling lists how each system does with the most keys, relative to the fewest.
func (d *Data) scaling() string {
	var b strings.Builder
	for _, row := range d.Rows {
		for _, c := range d.columns() {
			if ratio, ok := d.ratio(row, c); ok && row.Base != "" {
				fmt.Fprintf(&b, "- %s, %s: %s×\n", row.Title, c.Name(), Ratio(ratio))
			}
		}
	}
	if b.Len() == 0 {
		return ""
	}
	return "\nRatios to the fewest keys in the same round:\n\n" + b.String()
}

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

type report struct {
	Machine  string   `json:"machine"`
	Turn     string   `json:"turn"`
	Versions []string `json:"versions"`
	Sweeps   []sweep  `json:"sweeps"`
	Figures  []figure `json:"figures"`
}

// A sweep holds each contestant's results over the rates of one scenario.
type sweep struct {
	Name      string  `json:"name"`
	Title     string  `json:"title"`
	Reference int     `json:"reference_rate"`
	Curves    []curve `json:"curves"`
}

type curve struct {
	System string  `json:"system"`
	Title  string  `json:"title"`
	Points []point `json:"points"`
	color  string
}

// A figure is a single measurement outside of a sweep.
type figure struct {
	Name   string  `json:"name"`
	System string  `json:"system"`
	Value  float64 `json:"value"`
}

func (r *report) add(name string, p *pool, value float64) {
	r.Figures = append(r.Figures, figure{name, p.title, value})
}

func (c curve) saturated() bool { return len(c.Points) > 0 && c.Points[len(c.Points)-1].saturated() }

// highestRate returns the highest sustained rate, or 0 if there is none.
func (c curve) highestRate() (rate int) {
	for _, p := range c.Points {
		if p.sustained() {
			rate = p.Offered
		}
	}
	return rate
}

const pointColumns = "Read p50|Read p99|Write p50|Write p99|Server CPU|Client CPU|Peer messages"

func (p point) columns() []float64 {
	return []float64{p.ReadP50, p.ReadP99, p.WriteP50, p.WriteP99, p.ServerCPU, p.ClientCPU, p.PeerMessages}
}

// summary returns a Markdown table for each sweep at its reference rate, and one of the figures.
func (r *report) summary() string {
	var md markdown
	fmt.Fprintf(&md, "# Pool benchmark\n\n%s\n\n- %s\n", r.Machine, strings.Join(r.Versions, "\n- "))
	fmt.Fprintf(&md, "\nTurns last %s. Latencies are in milliseconds. CPU time, in microseconds, and peer messages are per request.\n", r.Turn)
	for _, s := range r.Sweeps {
		md.table(fmt.Sprintf("%s, at %s requests/s", s.Title, grouped(s.Reference)), "System|"+pointColumns+"|Failed, %|Highest rate with p99 under 50 ms")
		rows := map[string][]float64{}
		for _, c := range s.Curves {
			p := c.Points[slices.IndexFunc(c.Points, func(p point) bool { return p.Offered == s.Reference })]
			highest := math.NaN()
			if len(c.Points) > 1 {
				highest = float64(c.highestRate())
			}
			rows[c.System] = append(p.columns(), 100*p.Failed, highest)
			md.row(c.Title, rows[c.System]...)
		}
		for _, c := range s.Curves {
			if ratios := slices.Clone(rows["trivet"]); ratios != nil && (c.System == baseline || c.System == "before") {
				for i := range ratios {
					ratios[i] /= rows[c.System][i]
				}
				md.row("Trivet ÷ "+c.Title, ratios...)
			}
		}
	}
	if len(r.Figures) > 0 {
		md.table("Other measurements", "Measurement|Value")
	}
	for _, f := range r.Figures {
		md.row(f.Name+": "+f.System, f.Value)
	}
	return md.String()
}

// write writes report.md, report.json and a plot for each sweep.
func (r *report) write(dir string) error {
	data, err := json.MarshalIndent(r, "", " ")
	save := func(name, text string) {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	var details markdown
	for _, s := range r.Sweeps {
		details.table(s.Title+", at all rates", "System|Offered/s|Served/s|"+pointColumns)
		for _, c := range s.Curves {
			for _, p := range c.Points {
				details.row(c.Title, append([]float64{float64(p.Offered), p.Served}, p.columns()...)...)
			}
		}
		fmt.Fprintf(&details, "\n![Latency against offered load](%s.svg)\n", s.Name)
		save(s.Name+".svg", s.plot())
	}
	save("report.json", string(data))
	save("report.md", r.summary()+details.String())
	return err
}

type markdown struct{ strings.Builder }

// table starts a section with a table. Columns are separated by "|".
func (md *markdown) table(title, columns string) {
	fmt.Fprintf(md, "\n## %s\n\n| %s |\n| --- |%s\n", title, strings.ReplaceAll(columns, "|", " | "), strings.Repeat(" ---: |", strings.Count(columns, "|")))
}

func (md *markdown) row(name string, values ...float64) {
	md.WriteString("| " + name)
	for _, v := range values {
		md.WriteString(" | " + number(v))
	}
	md.WriteString(" |\n")
}

func number(v float64) string {
	switch {
	case math.IsNaN(v) || math.IsInf(v, 0):
		return "-"
	case v >= 10 || v == 0:
		return grouped(int(math.Round(v)))
	}
	return fmt.Sprintf("%.2f", v)
}

// grouped formats n with thousands separators.
func grouped(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", grouped(n/1000), n%1000)
}

package report

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"trivet/bench/internal/rows"
)

// Data is a whole run, or several that Join has put together.
type Data struct {
	Began time.Time     `json:"began"`
	Took  time.Duration `json:"took_ns"`
	// Runs is when each run began that Join has put together; empty in the report of a
	// single one.
	Runs    []time.Time `json:"runs,omitempty"`
	Machine Machine     `json:"machine"`
	Quick   bool        `json:"quick"`
	// Unfinished: the run goes on, or was broken off; some rows have fewer rounds than
	// the plan, or none.
	Unfinished bool      `json:"unfinished,omitempty"`
	Plan       rows.Plan `json:"plan"`
	// Rows are those of the plan.
	Rows []rows.Row `json:"rows"`
	// Versions are those of the systems that were measured, by name; LeftOut says of
	// the others why they were not.
	Versions map[string]string `json:"versions"`
	LeftOut  map[string]string `json:"left_out,omitempty"`
	Results  []rows.Result     `json:"results"`
}

// Machine is what it was measured on.
type Machine struct {
	CPU       string `json:"cpu"`
	Cores     int    `json:"cores"`
	MemoryMiB int    `json:"memory_mib"`
	Kernel    string `json:"kernel"`
	Go        string `json:"go"`
	// SyncMS is the median time of an fdatasync of a 4 KiB append, in milliseconds,
	// in the folder that the data were in.
	SyncMS float64 `json:"sync_ms"`
}

// Write writes d to a file, whole or not at all.
func (d *Data) Write(path string) error {
	text, err := json.MarshalIndent(d, "", " ")
	if err != nil {
		return err
	}
	temporary := filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".new")
	if err := os.WriteFile(temporary, append(text, '\n'), 0o644); err != nil {
		return err
	}
	return os.Rename(temporary, path)
}

// Read reads what Write has written.
func Read(path string) (*Data, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	d := new(Data)
	if err := json.Unmarshal(text, d); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return d, nil
}

// Column is a system, spoken to in a way.
type Column struct{ System, Way string }

// columns returns those that were measured, in the order of the report.
func (d *Data) columns() []Column {
	var c []Column
	for _, known := range []Column{{"trivet", "http"}, {"trivet", "go"}, {"trivet", "nethttp"}, {"trivet", "etcd"}, {"etcd", "go"}, {"etcd", "http"}, {"postgres", "go"}, {"redis", "go"}} {
		if slices.ContainsFunc(d.Results, func(r rows.Result) bool { return r.System == known.System && r.Way == known.Way }) {
			c = append(c, known)
		}
	}
	return c
}

// Name is the column's for people.
func (c Column) Name() string {
	switch c {
	case Column{"trivet", "http"}:
		return "Trivet, plain HTTP"
	case Column{"trivet", "go"}:
		return "Trivet, Go client"
	case Column{"trivet", "nethttp"}:
		return "Trivet, Go's net/http"
	case Column{"trivet", "etcd"}:
		return "Trivet, etcd's Go client"
	case Column{"etcd", "http"}:
		return "etcd, JSON gateway"
	case Column{"etcd", "go"}:
		return "etcd, Go client"
	case Column{"postgres", "go"}:
		return "PostgreSQL, one node"
	case Column{"redis", "go"}:
		return "Redis, one node"
	}
	return c.System + ", " + c.Way
}

// cell is what was measured of a row in a column.
type cell struct {
	// value is the median over the rounds that have one; n is how many have.
	value float64
	n     int
	// median is the result whose value is next to that.
	median      rows.Result
	unsupported bool
	failed      string
}

func (d *Data) cell(row string, c Column) cell {
	var out cell
	var values []float64
	var results []rows.Result
	for _, r := range d.Results {
		if r.Row != row || r.System != c.System || r.Way != c.Way {
			continue
		}
		switch {
		case r.Unsupported:
			out.unsupported = true
		case r.Error != "":
			out.failed = r.Error
		default:
			values, results = append(values, r.Value), append(results, r)
		}
	}
	out.n, out.value = len(values), rows.Median(values)
	for i, r := range results {
		if i == 0 || math.Abs(r.Value-out.value) < math.Abs(out.median.Value-out.value) {
			out.median = r
		}
	}
	return out
}

// ratio returns the ratio of a column's value to the baseline, or false if either is missing. For joined runs it is the
// median of their ratios, because machines vary over time; if no run has both values, it is the ratio of the medians.
func (d *Data) ratio(row rows.Row, c Column) (float64, bool) {
	to := Column{rows.BaseSystem, rows.BaseWay}
	if row.Base != "" {
		return d.ratioInRounds(row, c)
	}
	var ratios []float64
	if !row.Own {
		for i := range d.Runs {
			if r, ok := d.run(i+1).ratioOfMedians(row, c, to); ok {
				ratios = append(ratios, r)
			}
		}
	}
	if len(ratios) == 0 {
		return d.ratioOfMedians(row, c, to)
	}
	return rows.Median(ratios), true
}

// ratioInRounds is the ratio of a row to its base row: the median of that in each round, in which the two follow each other. Their
// own medians may be of different rounds, between which the machine has changed by more than the rows differ.
func (d *Data) ratioInRounds(row rows.Row, c Column) (float64, bool) {
	type round struct{ run, round int }
	values := func(id string) map[round]float64 {
		found := map[round]float64{}
		for _, r := range d.Results {
			if r.Row == id && (Column{r.System, r.Way}) == c && !r.Unsupported && r.Error == "" {
				found[round{r.Run, r.Round}] = r.Value
			}
		}
		return found
	}
	var ratios []float64
	base := values(row.Base)
	for in, value := range values(row.ID) {
		if base[in] != 0 {
			ratios = append(ratios, value/base[in])
		}
	}
	return rows.Median(ratios), len(ratios) > 0
}

// run is d with the results of one run only, which counts from 1.
func (d *Data) run(n int) *Data {
	one := *d
	one.Results = slices.DeleteFunc(slices.Clone(d.Results), func(r rows.Result) bool { return r.Run != n })
	return &one
}

func (d *Data) ratioOfMedians(row rows.Row, c, to Column) (float64, bool) {
	v := d.cell(row.ID, c)
	switch {
	case v.n == 0:
		return 0, false
	case row.Own:
		return v.value, true
	}
	base := d.cell(row.ID, to)
	// Memory and restart are measured once for a system, not for each of its ways.
	if base.n == 0 {
		base = d.cell(row.ID, Column{to.System, "http"})
	}
	if base.n == 0 || base.value == 0 {
		return 0, false
	}
	return v.value / base.value, true
}

package report

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"trivet/bench/internal/rows"
)

// Join puts runs together that measured different rows, or different systems, one
// after the other: a whole run takes more than an hour, and not every machine has one
// to spare. What several of them measured counts with the rounds of all, so that no
// single hour of the machine decides: give it every run there is, not the better ones.
// It refuses what would not be one comparison: runs on different machines, by different
// plans or of different versions, one that was broken off, and the same one twice.
func Join(runs ...*Data) (*Data, error) {
	if len(runs) == 0 {
		return nil, errors.New("no run")
	}
	d := *runs[0]
	d.Took, d.Results, d.Runs = 0, nil, nil
	d.Versions, d.LeftOut = map[string]string{}, map[string]string{}
	rowIDs := map[string]bool{}
	var syncs []float64
	for i, run := range runs {
		if run.Unfinished {
			return nil, fmt.Errorf("run %d was broken off: its rows do not all have the rounds of the plan", i+1)
		}
		if err := sameSetting(&d, run); err != nil {
			return nil, fmt.Errorf("run %d and the first: %w", i+1, err)
		}
		began := run.Runs
		if len(began) == 0 {
			began = []time.Time{run.Began}
		}
		for _, b := range began {
			if slices.ContainsFunc(d.Runs, b.Equal) {
				return nil, fmt.Errorf("run %d, of %v, is there twice", i+1, b)
			}
		}
		for _, r := range run.Results {
			r.Run = len(d.Runs) + max(r.Run, 1)
			d.Results = append(d.Results, r)
		}
		d.Runs = append(d.Runs, began...)
		for name, version := range run.Versions {
			if before, ok := d.Versions[name]; ok && before != version {
				return nil, fmt.Errorf("run %d measured %s %s, one before it %s", i+1, name, version, before)
			}
			d.Versions[name] = version
		}
		maps.Copy(d.LeftOut, run.LeftOut)
		for _, r := range run.Rows {
			rowIDs[r.ID] = true
		}
		if run.Began.Before(d.Began) {
			d.Began = run.Began
		}
		syncs = append(syncs, run.Machine.SyncMS)
		d.Took += run.Took
	}
	d.Machine.SyncMS = rows.Median(syncs)
	maps.DeleteFunc(d.LeftOut, func(name, _ string) bool { return d.Versions[name] != "" })
	d.Rows = slices.DeleteFunc(rows.List(d.Plan), func(r rows.Row) bool { return !rowIDs[r.ID] })
	return &d, nil
}

// sameSetting says what keeps the figures of two runs from standing in one table.
func sameSetting(a, b *Data) error {
	am, bm := a.Machine, b.Machine
	am.SyncMS, bm.SyncMS = 0, 0
	if am != bm {
		return fmt.Errorf("they ran on different machines: %+v and %+v", am, bm)
	}
	ap, bp := a.Plan, b.Plan
	sizes := slices.Equal(ap.Sizes, bp.Sizes)
	ap.Rows, bp.Rows, ap.Sizes, bp.Sizes = nil, nil, nil, nil
	if a.Quick != b.Quick || !sizes || fmt.Sprint(ap) != fmt.Sprint(bp) {
		return fmt.Errorf("they ran by different plans: %+v and %+v", a.Plan, b.Plan)
	}
	return nil
}

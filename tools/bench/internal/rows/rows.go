package rows

import (
	"fmt"
	"slices"

	"trivet/bench/internal/load"
)

// Row is one line of the comparison.
type Row struct {
	ID    string `json:"id"`
	Title string `json:"title"`
	// Unit is of Result.Value.
	Unit string `json:"unit"`
	// Base is the row that the ratio is to, of the same system and way.
	Base string `json:"base,omitempty"`
	// Own reports whether the value is itself a ratio.
	Own bool `json:"own,omitempty"`
}

// Base is what ratios are to.
const (
	BaseSystem = "etcd"
	BaseWay    = "go"
)

// Result is one measurement of a row.
type Result struct {
	System string `json:"system"`
	Way    string `json:"way"`
	Row    string `json:"row"`
	// Run counts the runs of a joined report from 1; 0 in that of a single one.
	Run int `json:"run,omitempty"`
	// Round counts from 1; a row that is measured once has one.
	Round int `json:"round"`
	// Value is what the row compares, in its unit; 0 where it failed.
	Value float64 `json:"value"`
	// Load is the closed loop of it, where there is one.
	Load *load.Summary `json:"load,omitempty"`
	// Samples are the single measurements that Value is the median of.
	Samples []float64 `json:"samples,omitempty"`
	// Details are further figures by their names, which have the unit.
	Details map[string]float64 `json:"details,omitempty"`
	// Unsupported: the system has nothing of the same meaning.
	Unsupported bool `json:"unsupported,omitempty"`
	// Error is why there is no value.
	Error string `json:"error,omitempty"`
}

// List returns the rows of a plan, in the order of the report.
func List(p Plan) []Row {
	rows := []Row{
		{ID: "put-1", Title: "put, 1 caller", Unit: "ms (p50)"},
		{ID: "put-64", Title: "put, 64 callers", Unit: "ops/s"},
		{ID: "put-256", Title: "put, 256 callers", Unit: "ops/s"},
		{ID: "get-1", Title: "linearizable get, 1 caller", Unit: "ms (p50)"},
		{ID: "get-64", Title: "linearizable get, 64 callers", Unit: "ops/s"},
		{ID: "get-256", Title: "linearizable get, 256 callers", Unit: "ops/s"},
		{ID: "stale-256", Title: "stale get, 256 callers", Unit: "ops/s"},
		{ID: "mix-64", Title: "90 gets to 10 puts, 64 callers", Unit: "ops/s"},
		{ID: "scan-16", Title: "scan of 100 keys, 16 callers", Unit: "ops/s"},
		{ID: "txn-64", Title: "txn of a compare and two puts, 64 callers", Unit: "ops/s"},
		{ID: "watch", Title: "watch, 100 watches of one client, 16 writers", Unit: "events/s"},
		{ID: "watch-each", Title: "watch, 100 clients with a watch each, 16 writers", Unit: "events/s"},
		{ID: "failover", Title: "gap after kill -9 of the leader", Unit: "ms"},
		{ID: "memory", Title: "memory per node, " + Count(p.Million) + " keys", Unit: "MiB"},
		{ID: "restart", Title: "restart to the first linearizable read, " + Count(p.Million) + " keys", Unit: "s"},
		{ID: "snapshot", Title: "put p99 while a backup of " + Count(p.Million) + " keys is taken, to p99 without, 16 callers", Unit: "times", Own: true},
		{ID: "own-snapshot", Title: "put p99 while a member writes a snapshot of " + Count(p.Million) + " keys, to p99 without, 16 callers", Unit: "times", Own: true},
	}
	for i, n := range p.Sizes {
		for _, kind := range []string{"put", "get"} {
			r := Row{ID: sizeID(kind, n), Title: fmt.Sprintf("%s, 64 callers, %s keys of 32 + %d bytes", kind, Count(n), p.SmallBytes), Unit: "ops/s"}
			if i > 0 && i == len(p.Sizes)-1 {
				r.Base = sizeID(kind, p.Sizes[0])
			}
			rows = append(rows, r)
		}
	}
	if p.Rows != nil {
		rows = slices.DeleteFunc(rows, func(r Row) bool { return !p.Rows.MatchString(r.ID) })
	}
	return rows
}

// sizeID names the row of a kind of request at n keys.
func sizeID(kind string, n int) string { return fmt.Sprintf("%s-at-%d", kind, n) }

// Count says a number of keys shortly.
func Count(n int) string {
	switch {
	case n >= 1_000_000 && n%1_000_000 == 0:
		return fmt.Sprintf("%d million", n/1_000_000)
	case n >= 1000 && n%1000 == 0:
		return fmt.Sprintf("%d thousand", n/1000)
	}
	return fmt.Sprint(n)
}

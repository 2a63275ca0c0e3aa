package report

import (
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/bench/internal/load"
	"trivet/bench/internal/rows"
)

// example is a run with figures that are easy to check.
func example() *Data {
	plan := rows.Full()
	plan.Sizes = []int{1000, 2000}
	d := &Data{
		Began: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Took: time.Hour, Machine: Machine{CPU: "a <cpu> & more", Cores: 2, SyncMS: 0.26},
		Plan: plan, Rows: rows.List(plan), Versions: map[string]string{"trivet": "1", "etcd": "3.7"}, LeftOut: map[string]string{"redis": "redis-server is not installed"},
	}
	add := func(system, way, row string, values ...float64) {
		for i, v := range values {
			d.Results = append(d.Results, rows.Result{System: system, Way: way, Row: row, Round: i + 1, Value: v, Load: &load.Summary{
				Ops: 1000, OpsPerSecond: v, P50: time.Millisecond, P99: 2 * time.Millisecond, ServerCPU: 0.05, ClientCPU: 0.01}})
		}
	}
	add("etcd", "go", "put-64", 900, 1000, 1010)
	add("trivet", "http", "put-64", 2500, 2400, 2600)
	add("trivet", "go", "put-64", 7999)
	add("etcd", "go", "put-1", 1)
	add("trivet", "http", "put-1", 0.28)
	add("trivet", "go", "put-1", 0.7)
	add("etcd", "http", "memory", 1000) // once for the system, through its first way
	add("trivet", "http", "memory", 600)
	add("trivet", "go", "snapshot", 1.05) // a ratio itself
	for _, at := range []string{"put-at-1000", "put-at-2000"} {
		add("etcd", "go", at, 10)
	}
	add("trivet", "go", "put-at-1000", 1000, 2000, 500) // the machine changes from round to round
	add("trivet", "go", "put-at-2000", 700, 1580, 450)
	d.Results = append(d.Results,
		rows.Result{System: "etcd", Way: "http", Row: "watch", Round: 1, Unsupported: true},
		rows.Result{System: "trivet", Way: "go", Row: "watch", Round: 1, Error: "it\nbroke"})
	return d
}

func TestRatios(t *testing.T) {
	d := example()
	for _, test := range []struct {
		row, way string
		ratio    float64
	}{
		{"put-64", "http", 2.5}, // of medians
		{"put-64", "go", 7.999},
		{"put-1", "http", 0.28},
		{"put-1", "go", 0.7},
		{"memory", "http", 0.6},     // to the one way that it was measured by
		{"snapshot", "go", 1.05},    // to nothing
		{"put-at-2000", "go", 0.79}, // to itself with fewer keys, round by round
	} {
		for _, row := range d.Rows {
			if row.ID != test.row {
				continue
			}
			ratio, ok := d.ratio(row, Column{"trivet", test.way})
			require.True(t, ok, test.row)
			require.InDelta(t, test.ratio, ratio, 1e-9, test.row)
		}
	}
	_, ok := d.ratio(rows.Row{ID: "get-64"}, Column{"trivet", "go"})
	require.False(t, ok, "nothing was measured")
}

func TestTable(t *testing.T) {
	table := example().Table()
	lines := strings.Split(table, "\n")
	require.Equal(t, "| | Trivet, plain HTTP | Trivet, Go client | etcd, Go client | etcd, JSON gateway |", lines[0], "no column for a way that was not measured")
	require.Contains(t, table, "| put, 64 callers, ops/s | 2,500 (2.5×) | 8,000 (8.0×) | 1,000 | – |")
	require.Contains(t, table, "| watch, 100 watches of one client, 16 writers, events/s | – | failed | – | – |")
	require.Contains(t, table, "| – | 1.05 | – | – |") // the snapshot's is a ratio, and has none
	require.NotContains(t, table, "Redis", "it was left out")
}

func TestScalingIsReported(t *testing.T) {
	require.Contains(t, example().Markdown(), "2 thousand keys of 32 + 64 bytes, Trivet, Go client: 0.79×")
}

func TestMarkdownTellsWhatIsMissing(t *testing.T) {
	text := example().Markdown()
	require.Contains(t, text, "redis was left out: redis-server is not installed")
	require.Contains(t, text, "watch, Trivet, Go client, round 1 failed: it broke")
	require.Contains(t, text, "](throughput.svg)")
	require.Contains(t, text, "| etcd, Go client | 1,000 | 1.00 | 0 | 2.00 | 0 | 50.0 | 10.0 |")
	require.NotContains(t, text, "quick run")
	quick := example()
	quick.Quick = true
	require.Contains(t, quick.Markdown(), "quick run")
}

// TestPlotsAreXML: whatever a title has in it.
func TestPlotsAreXML(t *testing.T) {
	d := example()
	d.Rows[1].Title = `<put> & "more"`
	plots := d.Plots()
	require.Len(t, plots, 3)
	for _, p := range plots {
		dec := xml.NewDecoder(strings.NewReader(p.SVG))
		for {
			_, err := dec.Token()
			if errors.Is(err, io.EOF) {
				break
			}
			require.NoError(t, err, p.Name)
		}
		require.NotContains(t, p.SVG, "NaN")
		require.NotContains(t, p.SVG, "Inf")
	}
	empty := &Data{Plan: rows.Full(), Rows: rows.List(rows.Full())}
	require.Empty(t, empty.Plots())
	require.NotEmpty(t, empty.Markdown())
	require.NotContains(t, empty.Markdown(), "Latencies")
}

func TestLogScale(t *testing.T) {
	s := newLogScale([]float64{0, 20, 3000}, 300)
	require.Equal(t, []float64{10, 100, 1000, 10000}, s.ticks())
	require.InDelta(t, 0, s.at(10), 1e-9)
	require.InDelta(t, 100, s.at(100), 1e-9)
	require.InDelta(t, 300, s.at(10000), 1e-9)
	require.InDelta(t, 0, s.at(0), 1e-9)
}

func TestNumber(t *testing.T) {
	for text, v := range map[string]float64{"0": 0, "0.123": 0.1234, "1.23": 1.234, "12.3": 12.34, "123": 123.4, "1,230": 1234, "12,300": 12345, "1,230,000": 1234567} {
		require.Equal(t, text, Number(v))
	}
	require.Equal(t, "12", Ratio(12.3))
	require.Equal(t, "0.05", Ratio(0.05))
}

func TestDataIsReadAsItWasWritten(t *testing.T) {
	d := example()
	path := filepath.Join(t.TempDir(), "report.json")
	require.NoError(t, d.Write(path))
	again, err := Read(path)
	require.NoError(t, err)
	require.Equal(t, d.Markdown(), again.Markdown())
	left, err := os.ReadDir(filepath.Dir(path))
	require.NoError(t, err)
	require.Len(t, left, 1)
}

func TestARunThatWasBrokenOffSaysSo(t *testing.T) {
	d := example()
	require.NotContains(t, d.Setting(), "broken off")
	d.Unfinished = true
	require.Contains(t, d.Setting(), "broken off")
}

// pieces are the runs that example could have been made of: etcd's share of the rows,
// and Trivet's.
func pieces() (etcd, trivet *Data) {
	etcd, trivet = example(), example()
	trivet.Began, trivet.Took, trivet.Machine.SyncMS = trivet.Began.Add(time.Hour), 30*time.Minute, 0.1
	for _, p := range []struct {
		d        *Data
		has, not string
	}{{etcd, "etcd", "trivet"}, {trivet, "trivet", "etcd"}} {
		delete(p.d.Versions, p.not)
		p.d.LeftOut[p.not] = "not asked for"
		p.d.Results = slices.DeleteFunc(p.d.Results, func(r rows.Result) bool { return r.System != p.has })
	}
	etcd.Rows = etcd.Rows[:2]
	return etcd, trivet
}

func TestRunsArePutTogether(t *testing.T) {
	whole := example()
	d, err := Join(pieces())
	require.NoError(t, err)
	require.Equal(t, whole.Rows, d.Rows, "in the order of the report, whichever run has them")
	require.Equal(t, whole.Table(), d.Table())
	require.Equal(t, whole.scaling(), d.scaling())
	require.Equal(t, whole.LeftOut, d.LeftOut, "what one of them measured was not left out")
	require.Contains(t, d.Setting(), "2026-01-02, in 1h30m0s, in 2 runs of some rows each")
	require.Contains(t, d.Setting(), "took 0.180 ms", "the median of the runs")
	require.NotContains(t, whole.Setting(), "runs of")
}

func TestRoundsOfAllRunsCount(t *testing.T) {
	first, second := example(), example()
	second.Began = second.Began.Add(time.Hour)
	for i := range second.Results {
		if second.Results[i].Row != "snapshot" { // a ratio itself
			second.Results[i].Value *= 10
		}
	}
	d, err := Join(first, second)
	require.NoError(t, err)
	c := d.cell("put-64", Column{"etcd", "go"})
	require.Equal(t, 6, c.n)
	require.Equal(t, 5005.0, c.value, "of 900, 1000, 1010, 9000, 10000 and 10100")
	require.Equal(t, rows.Result{Run: 1, Round: 3, Value: 1010}, rows.Result{Run: c.median.Run, Round: c.median.Round, Value: c.median.Value})
	require.Contains(t, d.Setting(), "That is in each run")

	// The machine was ten times as fast, for both systems alike.
	ratio, _ := d.ratio(rows.Row{ID: "put-64"}, Column{"trivet", "http"})
	require.InDelta(t, 2.5, ratio, 1e-9)

	third := example()
	third.Began = third.Began.Add(2 * time.Hour)
	again, err := Join(d, third)
	require.NoError(t, err)
	require.Len(t, again.Runs, 3)
	require.Equal(t, 3, again.Results[len(again.Results)-1].Run)
	require.Contains(t, again.Failures(), "run 2, round 1 failed")
	_, err = Join(again, second)
	require.ErrorContains(t, err, "is there twice")
}

func TestRunsThatAreNoOneComparisonAreRefused(t *testing.T) {
	for _, test := range []struct {
		change  func(trivet *Data)
		refused string
	}{
		{func(d *Data) { d.Machine.Cores = 64 }, "different machines"},
		{func(d *Data) { d.Plan.Measure = time.Second }, "different plans"},
		{func(d *Data) { d.Plan.Sizes = nil }, "different plans"},
		{func(d *Data) { d.Quick = true }, "different plans"},
		{func(d *Data) { d.Unfinished = true }, "run 2 was broken off"},
		{func(d *Data) { d.Versions["etcd"] = "3.6" }, "run 2 measured etcd 3.6, one before it 3.7"},
	} {
		etcd, trivet := pieces()
		test.change(trivet)
		_, err := Join(etcd, trivet)
		require.ErrorContains(t, err, test.refused)
	}
}

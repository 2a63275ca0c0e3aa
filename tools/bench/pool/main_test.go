package main

import (
	"encoding/json"
	"encoding/xml"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/bench/internal/load"
	"trivet/bench/internal/systems"
)

func TestMain(m *testing.M) {
	systems.RunIfNode()
	os.Exit(m.Run())
}

// TestRun runs briefly against every installed system. It needs bin/trivet.
func TestRun(t *testing.T) {
	out := t.TempDir()
	args := "-trivet ../../../bin/trivet -scenarios zipf-16,shop-16,tls,zones,closed,large -rates 400 -turn 200ms -turns 1 -large 1000 -out"
	require.NoError(t, run(t.Context(), append(strings.Fields(args), out)))
	data, err := os.ReadFile(filepath.Join(out, "report.json"))
	require.NoError(t, err)
	var r report
	require.NoError(t, json.Unmarshal(data, &r))

	require.Len(t, r.Sweeps, 4)
	for _, s := range r.Sweeps {
		for _, c := range s.Curves {
			p := c.Points[0]
			require.Positive(t, p.ReadP50, "%s %s", s.Name, c.System)
			require.Positive(t, p.WriteP50, "%s %s", s.Name, c.System)
			require.Equal(t, c.System != "postgres1" && c.System != "redis", p.PeerMessages > 0, "%s %s", s.Name, c.System)
			if s.Name == "zones" {
				require.GreaterOrEqual(t, p.WriteP50, 2.0, "%s cannot commit without crossing zones", c.System)
			}
		}
		plot, err := os.ReadFile(filepath.Join(out, s.Name+".svg"))
		require.NoError(t, err)
		require.NoError(t, xml.Unmarshal(plot, new(struct{})))
		require.NotContains(t, string(plot), "NaN")
	}
	require.NotEmpty(t, r.Figures)
	for _, f := range r.Figures {
		require.Positive(t, f.Value, f)
	}
}

func TestBadArguments(t *testing.T) {
	for args, want := range map[string]string{
		"-scenarios reads":              "choose from reads-16",
		"-systems trivet,postgres":      `unknown name "postgres"`,
		"-systems before":               "requires -before",
		"-systems etcd -scenarios tls":  "none of the selected systems",
		"-rates 4,000":                  `"4" is not a whole number from 100`,
		"-trivet /nonexistent":          "/nonexistent",
		"-profile cpu.pprof -turn 10ms": "at least 1s",
	} {
		require.ErrorContains(t, run(t.Context(), strings.Fields(args)), want)
	}
}

func TestFastFailuresDoNotSustainARate(t *testing.T) {
	r := &load.Result{Elapsed: time.Second}
	for range 98 {
		r.Reads.Add(time.Millisecond)
	}
	var turns tally
	turns.add(r, usage{}, usage{})
	good := turns.point(100)
	r = &load.Result{Elapsed: time.Second, Dropped: 1}
	r.Failures.Add(time.Millisecond)
	turns.add(r, usage{}, usage{})
	bad := turns.point(200)
	require.Equal(t, 0.02, bad.Failed)
	require.Equal(t, 100, curve{Points: []point{good, bad}}.highestRate())
}

func TestZipfSendsATenthToTheHottestKey(t *testing.T) {
	hits := make([]int, keys)
	for range 100_000 {
		hits[zipfKeys()]++
	}
	require.InEpsilon(t, 9800, hits[0], 0.1)
}

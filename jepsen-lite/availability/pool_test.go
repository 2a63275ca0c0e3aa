package availability

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// flawlessRun returns a result for each measurement that meets every target.
func flawlessRun() (results []result) {
	for _, m := range measurements() {
		figures := map[string]float64{
			onsetFigure: 100, watchFigure: 1, gapFigure: 1, keptFigure: 100, recoveredFigure: 100, restartFigure: 100, burstFigure: 1, connectionsFigure: 100,
		}
		for _, column := range m.columns { // these include the names of the paths
			figures[column] = 100
		}
		results = append(results, result{Scenario: m.name, Figures: figures})
	}
	return results
}

// publish returns a copy of the real page before and after the results are published in it.
func publish(t *testing.T, results []result) (before, after string) {
	original, err := os.ReadFile("../../docs/availability.md")
	require.NoError(t, err)
	page := filepath.Join(t.TempDir(), "page.md")
	require.NoError(t, os.WriteFile(page, original, 0o600))
	pool := &Pool{file: page + ".jsonl", commit: "01234567", machine: "a machine"}
	for _, r := range results {
		require.NoError(t, pool.add(r))
	}
	require.NoError(t, pool.Publish(page, io.Discard))
	published, err := os.ReadFile(page)
	require.NoError(t, err)
	return string(original), string(published)
}

func TestOneMissOfAnyPathInAnyScenarioIsPublishedAsTheWorst(t *testing.T) {
	flawless := slices.Clip(slices.Repeat(flawlessRun(), 3))
	require.NotContains(t, tables{results: flawless}.faults(), "**")
	for _, s := range scenarios() {
		if s.inSnapshot {
			continue
		}
		for _, pass := range passes {
			for _, p := range pass.paths {
				want := "| 100% | **99.8%** |"
				if p.advisory {
					want = "| 100% | 99.8% |"
				}
				table := tables{results: append(flawless, result{Scenario: s.name, Figures: map[string]float64{p.name: 99.8}})}.faults()
				require.Equal(t, 1, strings.Count(table, want), "%s, %s:\n%s", s.name, p.name, table)
			}
		}
	}
}

func TestPageHasTheMedianAndTheWorstOfAllTrials(t *testing.T) {
	results := slices.Repeat(flawlessRun(), 3)
	for _, delay := range []float64{5.01, 2, 5, 5, 5, 5, 5, 5} { // beside 1 s from each pass of each run
		results = append(results, result{Scenario: "leader:pause", Figures: map[string]float64{watchFigure: delay}})
	}
	results = append(results,
		result{Scenario: "snapshot:leader:lost", Figures: map[string]float64{gapFigure: 4.5, goPath.name: 12.3}, CPUPercent: 95},
		result{Scenario: "busy:go", Failed: true})
	_, page := publish(t, results)
	require.Contains(t, page, "| A member hangs | 100% | 100% | 5.0 s | **5.1 s** |")
	require.Contains(t, page, "24 MiB | 1000 ms | 4500 ms |")
	require.NotContains(t, page, "12.3%")
	require.Contains(t, page, "Runs of all faults: 3.")
	require.Contains(t, page, "saturated before the fault: 1, in `snapshot:leader:lost`.")
	require.Contains(t, page, "not completed: 1, in `busy:go`.")
}

func TestPageShowsNoMedianOfTooFewTrials(t *testing.T) {
	_, page := publish(t, flawlessRun())
	require.Contains(t, page, "| Fault | Requests | Watch delay |\n| --- | ---: | ---: |\n")
	require.Contains(t, page, "|\n\n| Fault | First 3 s | etcd's client |\n| --- | ---: | ---: |\n")
	require.Contains(t, page, "| A member hangs | 100% | 1.0 s |\n")
	require.Contains(t, page, "| A member hangs | 100% | 100% |\n")
	require.Contains(t, page, "| Measure | HAProxy | Official clients |\n")
	require.Contains(t, page, "Runs of all faults: 1.")

	// One run repeats each failover, but not the faults during a snapshot.
	require.Contains(t, page, "| Fault | Trivet, median | Worst | etcd, median | Worst |\n")
	require.Contains(t, page, "(`SIGSTOP`) | 1000 ms | 1000 ms | 1000 ms | 1000 ms |\n")
	require.Contains(t, page, "24 MiB |  | 1000 ms |  | Not measured |\n")
}

func TestPageIsUnchangedUntilEveryScenarioHasAResult(t *testing.T) {
	for _, results := range [][]result{nil, flawlessRun()[1:]} {
		before, after := publish(t, results)
		require.Equal(t, before, after)
	}
}

func TestPoolBelongsToOneCommit(t *testing.T) {
	t.Chdir(t.TempDir())
	run := func(script string) {
		output, err := exec.Command("sh", "-ec", script).CombinedOutput()
		require.NoError(t, err, "%s", output)
	}
	const commit = "git add .; git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -m test"
	run("git init; touch main.go page.md; " + commit + "; echo published >page.md; touch output.txt")
	first, err := OpenPool("pool")
	require.NoError(t, err)

	for _, file := range []string{"main.go", "new.go"} {
		run("echo changed >" + file)
		_, err = OpenPool("pool")
		require.ErrorContains(t, err, "uncommitted changes")
		run(commit)
		next, err := OpenPool("pool")
		require.NoError(t, err)
		require.NotEqual(t, first.file, next.file)
	}
}

// Command clients times conditions and bulk changes, or gets between zones, through each of the three clients and beside
// their peers. It runs in the root of the repository, after tools/scripts/sdk-tools.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"trivet/bench/internal/systems"
)

var (
	binary    = flag.String("binary", "bin/trivet", "path of trivet")
	documents = flag.Int("documents", 1_000_000, "number of documents, for where")
	runs      = flag.Int("runs", 3, "number of turns of each measurement")
)

// scripts has the command of each client other than Go's. It takes a work and its argument, and prints the seconds.
var scripts = map[string][]string{
	"Node":   {"node", "sdk/typescript/bench/work.js"},
	"Python": {"bin/sdk/python/bin/python", "sdk/python/bench/work.py"},
}

var clients = []string{"Go", "Node", "Python"}

func main() {
	flag.Parse()
	run := map[string]func(context.Context, string) error{"where": compareWhere, "zones": compareZones}[flag.Arg(0)]
	if run == nil || *runs < 1 {
		log.Fatal("usage: clients [flags] where|zones")
	}
	dir, err := os.MkdirTemp("", "bench-clients-")
	if err == nil {
		err = os.Chmod(dir, 0o755) // PostgreSQL runs as another user
	}
	if err == nil {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
		err = run(ctx, dir)
		stop()
		os.RemoveAll(dir)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func start(ctx context.Context, system systems.System, env systems.Env, name string) (systems.Cluster, error) {
	env.Dir = filepath.Join(env.Dir, name)
	if err := os.Mkdir(env.Dir, 0o755); err != nil {
		return nil, err
	}
	return system.Start(ctx, env)
}

// script returns the seconds that a client's script reports for a work.
func script(ctx context.Context, client string, endpoints []string, work string, n int) (float64, error) {
	args := append(slices.Clone(scripts[client]), strings.Join(endpoints, ","), work, strconv.Itoa(n))
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env, cmd.Stderr = []string{"PATH=" + os.Getenv("PATH"), "PYTHONPATH=sdk/python"}, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return 0, fmt.Errorf("%s, %s: %w", client, work, err)
	}
	return strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
}

// inTurns runs the measurements in turns, so that other load affects all alike, and returns the results of each.
func inTurns(measures ...func() (float64, error)) ([][]float64, error) {
	results := make([][]float64, len(measures))
	for range *runs {
		for i, measure := range measures {
			value, err := measure()
			if err != nil {
				return nil, err
			}
			results[i] = append(results[i], value)
		}
	}
	return results, nil
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// ratio formats how many times as fast as theirs our times are: the median turn, and the worst in parentheses.
func ratio(ours, theirs []float64) string {
	var ratios []float64
	for i := range ours {
		ratios = append(ratios, theirs[i]/ours[i])
	}
	return fmt.Sprintf("%.2f (%.2f)", median(ratios), slices.Min(ratios))
}

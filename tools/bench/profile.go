package main

import (
	"context"
	"errors"
	"log"
	"os"
	"path/filepath"
	"runtime/pprof"

	"trivet/bench/internal/rows"
	"trivet/bench/internal/samples"
)

// startProfiles starts the profiles that are asked for. The function that it returns
// ends them and writes what is left to write.
func (f *flags) startProfiles() (end func() error, err error) {
	var cpu *os.File
	if f.cpuProfile != "" {
		if cpu, err = os.Create(f.cpuProfile); err != nil {
			return nil, err
		}
		if err := pprof.StartCPUProfile(cpu); err != nil {
			cpu.Close()
			return nil, err
		}
	}
	return func() error {
		var failed error
		if cpu != nil {
			pprof.StopCPUProfile()
			failed = cpu.Close()
		}
		if f.memProfile != "" {
			mem, err := os.Create(f.memProfile)
			if err != nil {
				return errors.Join(failed, err)
			}
			failed = errors.Join(failed, pprof.Lookup("allocs").WriteTo(mem, 0), mem.Close())
		}
		return failed
	}, nil
}

// sampleMachine has the whole machine sampled during Trivet's closed loops, and a table
// of what it worked on written to where.md, anew after each loop. The last round counts.
// The samples are in dir meanwhile. The function that it returns ends what still samples.
func (f *flags) sampleMachine(ctx context.Context, dir string, r *rows.Runner) (end func(), err error) {
	if f.systems != "trivet" {
		return nil, errors.New("-perf is with -systems trivet alone: nobody else's figures are to suffer")
	}
	sampler, err := samples.New(ctx, dir)
	if err != nil {
		return nil, err
	}
	r.Observe = sampler.Toggle
	var rowIDs []string
	ways := map[string]map[string]samples.Where{} // by row
	tell := r.Result
	r.Result = func(result rows.Result) {
		tell(result)
		where, err := sampler.Where()
		if err != nil {
			log.Printf("where time goes in %s: %v", result.Row, err)
			return
		}
		if where.Busy == 0 {
			return
		}
		if ways[result.Row] == nil {
			ways[result.Row] = map[string]samples.Where{}
			rowIDs = append(rowIDs, result.Row)
		}
		ways[result.Row][result.Way] = where
		var columns []samples.Column
		for _, id := range rowIDs {
			columns = append(columns, samples.Column{Title: id, Ways: []samples.Where{ways[id]["http"], ways[id]["go"]}})
		}
		if err := os.WriteFile(filepath.Join(f.out, "where.md"), []byte(samples.Table(columns)), 0o644); err != nil {
			log.Print(err)
		}
	}
	return sampler.Close, nil
}

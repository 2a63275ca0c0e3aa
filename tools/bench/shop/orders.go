package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"trivet/bench/internal/load"
	"trivet/bench/internal/orders"
	"trivet/bench/internal/systems"
)

// ordersBench is the orders workload. The systems run one after the other, so that neither pays for
// the other's memory or background work.
type ordersBench struct {
	trivet systems.Trivet
	size   int
	turn   time.Duration
	secure bool
}

// ordersCallers lists the numbers of connections that each workload tries. A system is judged by its better rate.
var ordersCallers = []int{8, 64}

// maxPatchTurns limits how long Trivet's patches continue in order to include a snapshot.
const maxPatchTurns = 4

type figure struct {
	name  string
	value float64
}

// run prints a table of both systems, or of Trivet alone if it has one member.
func (b ordersBench) run(ctx context.Context, dir string, out io.Writer) error {
	file := filepath.Join(dir, "orders.jsonl")
	if err := orders.WriteFile(file, b.size); err != nil {
		return err
	}
	ours, err := b.measure(ctx, "trivet", b.trivet, file)
	if err != nil {
		return fmt.Errorf("trivet: %w", err)
	}
	if b.trivet.Single {
		fmt.Fprintf(out, "\n| %d orders | One member |\n| --- | ---: |\n", b.size)
		for _, f := range ours {
			fmt.Fprintf(out, "| %s | %.1f |\n", f.name, f.value)
		}
		return nil
	}
	theirs, err := b.measure(ctx, "postgres", systems.Postgres{Standbys: 2, BuffersMB: 1024}, file)
	if err != nil {
		return fmt.Errorf("postgres: %w", err)
	}
	fmt.Fprintf(out, "\n| %d orders | Trivet | PostgreSQL | Ratio |\n| --- | ---: | ---: | ---: |\n", b.size)
	for i, f := range ours {
		fmt.Fprintf(out, "| %s | %.1f | %.1f | %.2f |\n", f.name, f.value, theirs[i].value, f.value/theirs[i].value)
	}
	return nil
}

// ordersRun measures one system.
type ordersRun struct {
	ordersBench
	name    string
	cluster systems.Cluster
	db      orders.Database
	figures []figure
}

func (b ordersBench) measure(ctx context.Context, name string, system systems.System, file string) (_ []figure, err error) {
	r, dir := &ordersRun{ordersBench: b, name: name}, filepath.Join(filepath.Dir(file), "orders-"+name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if r.cluster, err = system.Start(ctx, systems.Env{Dir: dir, Secure: b.secure}); err != nil {
		return nil, err
	}
	defer r.cluster.Close()
	r.db = orders.Postgres{URL: r.cluster.Endpoints()[0]}
	patchTurns := 1
	if raft, ok := r.cluster.(systems.RaftCluster); ok {
		r.db, patchTurns = orders.Trivet{Program: b.trivet, Cluster: raft}, maxPatchTurns
		if *pprof {
			log.Println(systems.ProfileURLs(raft))
		}
	}
	for _, step := range []func() error{
		func() error { return r.db.CreateSchema(ctx) },
		func() error { return r.importFile(ctx, file) },
		func() error { return r.memory("after the import") },
		func() error { return r.saturate(ctx, "Get", orders.Conn.Get, b.size, 1) },
		func() error { return r.saturate(ctx, "Query", orders.Conn.Query, b.size/orders.PerCustomer, 1) },
		func() error { return r.saturate(ctx, "Patch", orders.Conn.Patch, b.size, patchTurns) },
		func() error { return r.memory("after the patches") },
		func() error { return r.restart(ctx) },
		func() error { return r.buildIndex(ctx) },
	} {
		if err := errors.Join(step(), load.Settle(r.cluster.PIDs)); err != nil {
			return nil, err
		}
	}
	return r.figures, nil
}

// record also logs the figure, so that a run that fails later is not lost.
func (r *ordersRun) record(name string, value float64) {
	log.Printf("%s: %s: %.1f", r.name, name, value)
	r.figures = append(r.figures, figure{name, value})
}

// busiestCPU runs work, and returns the CPU seconds of the server that used the most meanwhile. That server limits
// a cluster in which each has its own machine.
func (r *ordersRun) busiestCPU(work func() error) (seconds float64, err error) {
	cpu := func(server int) (float64, error) {
		return load.CPUSeconds(func() []int { return r.cluster.PIDsByServer()[server] })
	}
	before := make([]float64, len(r.cluster.PIDsByServer()))
	for i := range before {
		if before[i], err = cpu(i); err != nil {
			return 0, err
		}
	}
	if err := work(); err != nil {
		return 0, err
	}
	for i := range before {
		after, err := cpu(i)
		if err != nil {
			return 0, err
		}
		seconds = max(seconds, after-before[i])
	}
	return seconds, nil
}

func (r *ordersRun) recordThroughput(name string, ops int, elapsed time.Duration, cpuSeconds float64) {
	r.record(name+", per second", float64(ops)/elapsed.Seconds())
	r.record(name+", CPU µs of the busiest server", cpuSeconds*1e6/float64(ops))
}

func (r *ordersRun) importFile(ctx context.Context, file string) error {
	start := time.Now()
	cpu, err := r.busiestCPU(func() error { return r.db.Import(ctx, file) })
	if err != nil {
		return fmt.Errorf("import: %w", err)
	}
	r.recordThroughput("Import", r.size, time.Since(start), cpu)
	n, err := r.db.Prepare(ctx)
	if err == nil && n != r.size {
		err = fmt.Errorf("imported %d of %d orders", n, r.size)
	}
	return err
}

// An ordersOp takes a random number below a bound.
type ordersOp func(orders.Conn, context.Context, int) error

// loop repeats op on a new connection per caller, until during returns.
func (r *ordersRun) loop(ctx context.Context, loop load.Closed, op ordersOp, bound int, during func() error) (s load.Sample, err error) {
	conns := make([]orders.Conn, loop.Callers)
	loop.Do = func(ctx context.Context, caller int) error { return op(conns[caller], ctx, rand.IntN(bound)) }
	for i := range conns {
		if conns[i], err = r.db.Connect(ctx); err != nil {
			return s, err
		}
		defer conns[i].Close()
		if err = loop.Do(ctx, i); err != nil { // prepares the statement
			return s, err
		}
	}
	err = loop.Run(ctx, &s, during)
	return s, err
}

// saturate runs op with each number of connections, and records the run with the highest rate.
func (r *ordersRun) saturate(ctx context.Context, name string, op ordersOp, bound, maxTurns int) error {
	var (
		best        load.Sample
		bestCPU     float64
		bestCallers int
	)
	for _, callers := range ordersCallers {
		var s load.Sample
		cpu, err := r.busiestCPU(func() (err error) {
			s, err = r.runTurns(ctx, name, callers, op, bound, maxTurns)
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if bestCallers == 0 || s.Rate() > best.Rate() {
			best, bestCPU, bestCallers = s, cpu, callers
		}
	}
	r.record(name+", connections", float64(bestCallers))
	r.recordThroughput(name, int(best.Latency.Count), best.Elapsed, bestCPU)
	r.record(name+", p99 ms", p99MS(&best))
	return nil
}

// runTurns runs op for up to maxTurns, until they include a collection and a snapshot.
func (r *ordersRun) runTurns(ctx context.Context, name string, callers int, op ordersOp, bound, maxTurns int) (load.Sample, error) {
	before, err := r.db.Background(ctx)
	if err != nil {
		return load.Sample{}, err
	}
	after := before
	turns := func() (err error) {
		for n := 0; n < maxTurns && err == nil && (after.Snapshots == before.Snapshots || after.Collections == before.Collections); n++ {
			select {
			case <-time.After(r.turn):
			case <-ctx.Done():
			}
			after, err = r.db.Background(ctx)
		}
		return err
	}
	s, err := r.loop(ctx, load.Closed{Callers: callers}, op, bound, turns)
	if err == nil {
		log.Printf("%s: %s on %d connections: %.0f per second for %v, which included %d collections and %d snapshots", r.name, name, callers,
			s.Rate(), s.Elapsed.Round(time.Second), after.Collections-before.Collections, after.Snapshots-before.Snapshots)
	}
	return s, err
}

func p99MS(s *load.Sample) float64 { return s.Latency.Quantile(0.99).Seconds() * 1000 }

func (r *ordersRun) memory(when string) error {
	mib, err := load.MemoryMiB(r.cluster.PIDs())
	if !r.trivet.Single {
		mib /= systems.Members
	}
	r.record("MiB per server "+when, mib)
	return err
}

func (r *ordersRun) restart(ctx context.Context) error {
	before := r.cluster.PIDs()
	elapsed, err := systems.CrashAndRestart(ctx, r.cluster)
	if err != nil {
		return err
	}
	cpu, err := load.CPUSeconds(func() []int {
		return slices.DeleteFunc(r.cluster.PIDs(), func(pid int) bool { return slices.Contains(before, pid) })
	})
	if err == nil {
		r.record("Restart after a crash, seconds", elapsed.Seconds())
		r.record("Restart after a crash, CPU seconds of that server", cpu)
	}
	return err
}

// buildIndex compares the latency of a light load of patches before and during an index build.
func (r *ordersRun) buildIndex(ctx context.Context) error {
	light := load.Closed{Callers: clients, Pause: 10 * time.Millisecond}
	before, err := r.loop(ctx, light, orders.Conn.Patch, r.size, load.For(r.turn/3))
	if err != nil {
		return err
	}
	var during load.Sample
	cpu, err := r.busiestCPU(func() (err error) {
		during, err = r.loop(ctx, light, orders.Conn.Patch, r.size, func() error { return r.db.BuildIndex(ctx) })
		return err
	})
	if err != nil {
		return err
	}
	r.record("Index build, seconds", during.Elapsed.Seconds())
	r.record("Index build and its writes, CPU seconds of the busiest server", cpu)
	r.record("Write p99 before the build, ms", p99MS(&before))
	r.record("Write p99 during the build, ms", p99MS(&during))
	return nil
}

package availability

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"trivet/jepsen-lite/cgroup"
	"trivet/jepsen-lite/cluster"
	"trivet/jepsen-lite/sdk"
	"trivet/jepsen-lite/service"
)

const (
	// busyCPUPercent is each member's limit. It lets two cores generate twice the peak.
	busyCPUPercent = 10
	// busyPercent is the load as a share of the peak.
	busyPercent = 60
	// keptPercent of the peak must succeed at twice the peak, and recoveredPercent of the requests after a fault.
	keptPercent, recoveredPercent = 70, 95
	// busyWindow is how long a peak or a recovery is measured.
	busyWindow = 3 * time.Second
	// riseTime is how long HAProxy takes to use a member that has become ready.
	riseTime = 3500 * time.Millisecond
)

var busyColumns = []string{"Busy path", "Peak, puts/s", "Kept at twice the peak", "After that", "After a pause", "After a rolling restart", "After a kill", "During the restart"}

// busyPath is a row of the table of busy clusters. Each has a cluster to itself, because it uses most of it.
type busyPath struct {
	name string
	open func(*trial, context.Context) (service.Store, error)
	// callers is enough to fill the path's limit on requests in flight.
	callers int
}

var busyPaths = []busyPath{
	{"busy:go", (*trial).direct, 1024},
	{"busy:haproxy", (*trial).proxied, 192},
	{"busy:typescript", driven(sdk.TypeScript), 32},
	{"busy:python", driven(sdk.Python), 32},
}

// busyTrial injects one fault after another while a path carries busyPercent of its peak.
type busyTrial struct {
	*trial
	store service.Store
	peak  int // puts per second
}

// busyOutcome is what a busyTrial measured around one fault.
type busyOutcome struct {
	// during covers the fault, and after begins service.Grace after it.
	during, after service.Result
	// keptPercent is the rate of successes during the fault, as a share of the peak.
	keptPercent int
}

func (p busyPath) measure(ctx context.Context, t *trial) (r row, err error) {
	b := busyTrial{trial: t}
	if err := t.startThrottled(ctx); err != nil {
		return r, err
	}
	if b.store, err = p.open(t, ctx); err != nil {
		return r, err
	}
	holder := b.store
	if proxy, ok := holder.(service.HTTP); ok {
		if holder, err = t.through(ctx, proxy.URL); err != nil {
			return r, err
		}
	}
	holdings, err := t.hold(ctx, holder, "held")
	if err != nil {
		return r, err
	}
	service.Peak(b.store, p.callers, warmUp) // opens the connections
	if b.peak = service.Peak(b.store, p.callers, busyWindow); b.peak < p.callers {
		return r, fmt.Errorf("the peak is only %d puts a second: the machine is too busy", b.peak)
	}

	var overloaded, paused, restarted, killed busyOutcome
	for _, step := range []struct {
		name    string
		inject  fault
		percent int
		outcome *busyOutcome
	}{
		{"an overload", wait(6 * time.Second), 200, &overloaded},
		{"a pause", stall(2 * time.Second), busyPercent, &paused},
		{"a rolling restart", restartAll, busyPercent, &restarted},
		{"a kill", kill, busyPercent, &killed},
	} {
		if *step.outcome, err = b.around(ctx, step.inject, step.percent); err != nil {
			return r, fmt.Errorf("%s: %w", step.name, err)
		}
		r.require("after "+step.name, step.outcome.after, recoveredPercent)
	}
	if overloaded.keptPercent < keptPercent {
		r.findings = append(r.findings, fmt.Sprintf("only %d%% of the peak succeeded at twice the peak: %v", overloaded.keptPercent, overloaded.during.LastError))
	}
	checking, cancel := context.WithTimeout(ctx, service.Grace)
	defer cancel()
	if lost := holdings.Check(checking); lost != nil {
		r.findings = append(r.findings, lost.Error())
	}
	r.cells = fmt.Sprintf(" %d | %d%% | %v | %v | %v | %v | %v |", b.peak, overloaded.keptPercent,
		overloaded.after, paused.after, restarted.after, killed.after, restarted.during)
	r.figures = map[string]float64{
		keptFigure:      float64(overloaded.keptPercent),
		recoveredFigure: min(overloaded.after.Percent(), paused.after.Percent(), restarted.after.Percent(), killed.after.Percent()),
		restartFigure:   restarted.during.Percent(),
	}
	return r, t.crashes()
}

// around injects a fault in the leader. Until the fault returns, the load is percent of the peak.
func (b busyTrial) around(ctx context.Context, inject fault, percent int) (o busyOutcome, err error) {
	leader, err := b.cluster.AwaitLeader(ctx)
	if err != nil {
		return o, err
	}
	var steady, excess service.History
	var loads sync.WaitGroup
	loading, stop := context.WithCancel(ctx)
	loads.Go(func() { steady = service.Puts(loading, b.store, b.peak*busyPercent/100, b.Seed) })
	err = b.settle(ctx, time.Second)

	began := time.Now()
	overloading, stopExcess := context.WithCancel(ctx)
	if percent > busyPercent {
		loads.Go(func() { excess = service.Puts(overloading, b.store, b.peak*(percent-busyPercent)/100, b.Seed+1) })
	}
	err = errors.Join(err, inject(ctx, b.trial, leader.ID))
	stopExcess()
	ended := time.Now()

	err = errors.Join(err, sleep(ctx, service.Grace+busyWindow))
	stop()
	loads.Wait()
	o.during, o.after = append(excess, steady...).Between(began, ended), steady.Between(ended.Add(service.Grace), time.Now())
	if percent > busyPercent { // without the seconds in which queues fill and drain, which would flatter the rate
		from, to := began.Add(time.Second), ended.Add(-time.Second)
		o.keptPercent = int(100 * float64(append(excess, steady...).Between(from, to).Succeeded) / to.Sub(from).Seconds() / float64(b.peak))
	}
	return o, err
}

func wait(d time.Duration) fault {
	return func(ctx context.Context, _ *trial, _ string) error { return sleep(ctx, d) }
}

// restartAll restarts one member at a time, as the manual says to behind HAProxy.
func restartAll(ctx context.Context, t *trial, _ string) error {
	for i, m := range t.cluster.Members() {
		if i > 0 {
			if err := sleep(ctx, riseTime); err != nil {
				return err
			}
		}
		if err := errors.Join(m.Stop(ctx), m.Spawn()); err != nil {
			return err
		}
		if err := t.throttleOnceReady(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// startThrottled starts a secured cluster that only its CPU limits. It uses loopback and keeps its data in
// memory: the simulated network and disks would take more CPU than the members.
func (t *trial) startThrottled(ctx context.Context) error {
	data, err := os.MkdirTemp("/dev/shm", "availability-")
	if err != nil {
		return err
	}
	t.atEnd(func() error { return os.RemoveAll(data) })
	t.tls, t.throttled = true, true
	t.cluster, err = cluster.New(cluster.Config{Binary: t.Binary, Dir: t.dir, Nodes: 3, TLS: true, Args: []string{"--shutdown-delay", "1s"}})
	if err != nil {
		return err
	}
	t.atEnd(func() error { t.cluster.Close(); return nil })
	for _, m := range t.cluster.Members() {
		m.Data = filepath.Join(data, m.ID)
	}
	if err := t.cluster.StartAll(ctx); err != nil {
		return err
	}
	for _, m := range t.cluster.Members() {
		if err := t.throttleOnceReady(ctx, m); err != nil {
			return err
		}
	}
	return t.connect(ctx)
}

func (t *trial) throttleOnceReady(ctx context.Context, m *cluster.Member) error {
	if err := m.AwaitReady(ctx); err != nil {
		return err
	}
	return t.throttle(m.Process(), busyCPUPercent)
}

func (t *trial) throttle(p *cluster.Process, percent int) error {
	lift, err := cgroup.SlowCPU(p.PID(), percent)
	if err == nil {
		t.atEnd(lift)
	}
	return err
}

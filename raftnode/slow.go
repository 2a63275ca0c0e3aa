package raftnode

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"syscall"
	"time"

	"trivet/internal/cputime"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/health"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
)

// This file feeds measurements to package health, and makes a slow leader transfer leadership. The health
// verdict also affects readiness (ready.go) and which member campaigns (handover.go and package failover), but
// never a vote, a commit or a read. Nothing here may wait for the disk.

// cpuSamples is the number of CPU delay samples per heartbeat timeout. frequentProbes is the number of probes
// of each voter in that time after a recent stall; otherwise there is one.
const (
	cpuSamples     = 8 // several samples fall within the 100 ms period of a container's CPU limit
	frequentProbes = 40
)

// cpuLimitTicks is the number of ticks between two readings of the CPU limit, which can change at run time. A
// verdict takes more ticks than that, so it uses a current limit.
const cpuLimitTicks = 4

// Impaired reports whether clients would do better at another member, because this one is slow, is behind or has
// been unready for longer than an election takes. It is cheap enough to call for every request.
func (n *Node) Impaired() bool { return n.impaired.Load() }

// judgeHealth passes this member's measurements to the health.Judge once per heartbeat timeout, and publishes
// the verdict. It runs until the member stops.
func (n *Node) judgeHealth() {
	// Probes have their own connections, so that they do not wait behind large forwarded writes.
	clients, probers := peer.NewClients(n.port), map[string]context.CancelFunc{}
	ticked := make(chan struct{}, 1)
	n.spawn(func() { n.runTrials(ticked) })
	n.keepProbers(clients, probers) // readiness needs the voters' reports before the first tick (callers.go)
	var cpuLimit float64
	var was *health.Verdict
	for tick, usage := 0, newCPUMeter(); n.sampleCPU(); tick++ {
		n.keepProbers(clients, probers)
		if took, bytes, writing := n.logs.WriteInFlight(); writing {
			n.health.Wrote(took, bytes)
		}
		if tick%cpuLimitTicks == 0 {
			cpuLimit = cputime.Limit()
		}
		reasons, _ := n.readinessWith(0, nil, nil)
		conf := n.configuration()
		voters := len(raftconf.Voters(conf))
		_, writes := n.proposer.Counted()
		n.health.Tick(health.State{
			Voters:        voters,
			Replicas:      len(conf.Servers) - voters,
			Replica:       !raftconf.IsVoter(conf, n.cfg.ID),
			Leader:        n.leaderID(),
			LeadsTerm:     n.leads(),
			Ready:         len(reasons) == 0,
			Snapshotting:  n.disk.Snapshotting() || n.snaps.Begun() > n.store.Index() || n.store.Loading(),
			CPUs:          usage.lap(),
			CPULimit:      cpuLimit,
			Applied:       n.store.Index(),
			Stored:        n.raft.LastIndex(),
			AppendedBytes: n.disk.AppendedBytes(),
			PendingBytes:  uint64(writes.PendingBytes),
		})
		select {
		case ticked <- struct{}{}:
		default:
		}

		report, fault := n.health.Report(), n.health.Fault()
		n.impaired.Store(report.Slow || !report.Serving)
		n.announceVerdict(was, fault)
		was = fault
	}
}

// announceVerdict logs a change of the health verdict, and wakes handOverWhenSlow.
func (n *Node) announceVerdict(was, now *health.Verdict) {
	if now.CauseName() == was.CauseName() {
		return
	}
	n.changed() // before logging, because the logger may write to the slow disk
	switch {
	case now == nil:
		n.log.Info("this member no longer stands aside: it has recovered, or the quorum needs it")
		return
	case now.Cause == health.Link:
		n.log.Warn("this member's links are too slow for a leader; it declines leadership", "why", now.String())
	case was == nil || was.Cause == health.Link:
		n.log.Warn("this member is much slower than a quorum; it reports not ready and declines leadership", "why", now.String())
	}
}

// sampleCPU measures for one tick how long goroutines wait for a CPU. It returns false if the member stops.
func (n *Node) sampleCPU() bool {
	interval, usage := n.cfg.Timing.Heartbeat/cpuSamples, newCPUMeter()
	for end := time.Now().Add(n.cfg.Timing.Heartbeat); time.Now().Before(end); {
		due := time.Now().Add(interval)
		select {
		case <-time.After(interval):
		case <-n.ctx.Done():
			return false
		}
		runtime.Gosched() // a goroutine woken by a timer runs first, so queue up as a request would
		n.health.Woke(time.Since(due), usage.lap())
	}
	return true
}

type cpuMeter struct {
	at   time.Time
	used time.Duration
}

func newCPUMeter() cpuMeter {
	used, _ := cputime.Used()
	return cpuMeter{time.Now(), used}
}

// lap returns the number of CPUs that the process used since the previous lap.
func (m *cpuMeter) lap() float64 {
	before := *m
	*m = newCPUMeter()
	return float64(m.used-before.used) / float64(max(m.at.Sub(before.at), 1))
}

// keepProbers starts and stops goroutines so that each other voter has exactly one prober.
func (n *Node) keepProbers(clients *peer.Clients, running map[string]context.CancelFunc) {
	voters := n.otherVoters()
	for id, stop := range running {
		if !slices.Contains(voters, id) {
			stop()
			delete(running, id)
		}
	}
	for _, id := range voters {
		if running[id] == nil {
			ctx, stop := context.WithCancel(n.ctx)
			running[id] = stop
			n.spawn(func() { n.probe(ctx, clients, id) })
		}
	}
}

func (n *Node) probe(ctx context.Context, clients *peer.Clients, id string) {
	defer n.health.Probed(id, 0, nil)
	for {
		call, cancel := context.WithTimeout(ctx, n.cfg.Timing.RPC)
		began := time.Now()
		reply, err := clients.Call(call, id, &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Health{Health: &trivetpb.HealthRequest{}}})
		cancel()
		if err == nil || errors.Is(err, syscall.ECONNREFUSED) {
			n.health.Probed(id, time.Since(began), reply.GetHealth())
		}
		if wall := reply.GetHealth().GetUnixMicros(); wall != 0 && time.Since(began) < n.cfg.Timing.RPC &&
			n.clocks.Observe(id, time.UnixMicro(wall), time.Since(began)) {
			n.wakeClock()
		}
		interval := n.cfg.Timing.Heartbeat
		if reply.GetHealth() != nil && n.health.ProbeOften() {
			interval /= frequentProbes
		}
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return
		}
	}
}

func (n *Node) serveHealth() *trivetpb.HealthReply {
	r := n.health.Report()
	r.Serving = r.Serving && !n.leaving() && n.capacity.DroppedOut() == "" // these conditions apply at once, without the grace period for elections
	r.AppliedIndex = n.store.Index()
	r.UnixMicros = n.wallClock().UnixMicro()
	return r
}

// handOverWhenSlow transfers leadership whenever this member leads and is judged slow. It runs until the member
// stops.
func (n *Node) handOverWhenSlow() {
	var attempted uint64 // the term of the last transfer attempt, which may succeed after its timeout
	for n.ctx.Err() == nil {
		changed, term := n.changes(), n.leads()
		if attempted != 0 && attempted != term {
			attempted = 0
			n.health.HandedOver()
		}
		var retry <-chan time.Time
		if term != 0 && n.health.Fault() != nil {
			if n.health.MayHandOver() {
				again := attempted == term
				attempted = term
				ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Timing.RPC)
				if err := n.transferLeadership(ctx, ""); err != nil {
					n.log.Warn("this slow member cannot give up leadership yet", "error", err)
					if again && n.health.StandsAside("") { // slow links may be defeating the transfer, so step down instead
						n.transport.Abdicate(term)
					}
				}
				cancel()
			}
			retry = time.After(2 * n.cfg.Timing.Election) // retry slowly, because each attempt pauses writes
		}
		select {
		case <-changed:
		case <-retry:
		case <-n.ctx.Done():
		}
	}
}

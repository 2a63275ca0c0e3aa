package raftnode

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/raftconf"
	"trivet/store"
)

// The fault search. Each seed draws a plan, and runs it in virtual time:
//
//  1. A cluster starts under load (searchload_test.go), and may go through a series of faults that heal.
//  2. An operation begins (searchops_test.go).
//  3. During it, a fault strikes a minority and stays (searchfaults_test.go).
//  4. The cluster must recover within a stated time (searchchecks_test.go).
//  5. The fault is removed, and the history is checked for safety.

// TestSimSearch runs fixed seeds, or fresh ones for the duration in TRIVET_SIM_DURATION.
func TestSimSearch(t *testing.T) {
	run := func(seed int) {
		// A goroutine that spins, or waits for a mutex, stops virtual time and so the simulation's own watchdog.
		defer time.AfterFunc(10*time.Minute, func() {
			debug.SetTraceback("all")
			panic(fmt.Sprint("seed ", seed, " has run for ten minutes of real time"))
		}).Stop()
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { runSearch(t, drawPlan(seed)) })
	}
	first, seeds := simSeeds(t, 12)
	more := func(i int) bool { return i < seeds }
	if env := os.Getenv("TRIVET_SIM_DURATION"); env != "" {
		d, err := time.ParseDuration(env)
		require.NoError(t, err)
		end := time.Now().Add(d)
		first, more = rand.IntN(1<<30), func(int) bool { return time.Now().Before(end) && !t.Failed() }
	}
	var next, done atomic.Int64
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for i := int(next.Add(1) - 1); more(i); i = int(next.Add(1) - 1) {
				run(first + i)
				done.Add(1)
			}
		})
	}
	workers.Wait()
	t.Logf("ran the seeds %d+%d", first, done.Load())
}

// plan is what a seed decides before the cluster starts.
type plan struct {
	seed             int
	voters, replicas int
	tls              bool
	timing           Timing
	latency          time.Duration // the longest of one way
	window           int           // of a stream, in bytes
	logStore         string        // "" for disks in memory
	level            uint64
	uptime           time.Duration
	turbulence       bool
	large            bool // states are dropped before they are replaced
	// The state has bulkKeys values of valueBytes, which are overwritten all the time, and staticBytes more.
	valueBytes, staticBytes int
	snapshotBytes           int64
	operation, fault        string
}

func oneOf[T any](rnd *random, choices ...T) T { return choices[rnd.Intn(len(choices))] }

func drawPlan(seed int) plan {
	rnd := newRandom(int64(seed))
	for {
		p := plan{
			seed:        seed,
			voters:      oneOf(rnd, 3, 3, 3, 4, 5, 5),
			replicas:    oneOf(rnd, 0, 0, 1),
			tls:         rnd.Intn(3) == 0,
			timing:      oneOf(rnd, TimingLAN, TimingLAN, TimingLAN, TimingLAN, TimingLAN, TimingLAN, TimingLAN, TimingWAN),
			window:      oneOf(rnd, 64<<10, 256<<10, 4<<20),
			logStore:    oneOf(rnd, "", "", "", "", "", "", "", "", "", "", "", "", "", "", LogStoreWAL, LogStoreBoltDB),
			level:       oneOf(rnd, store.Level, store.Level, uint64(1+rnd.Intn(store.Level))),
			large:       seed%3 != 0,
			turbulence:  rnd.Intn(4) == 0,
			valueBytes:  oneOf(rnd, 100, 2000, 8<<10, 32<<10),
			staticBytes: oneOf(rnd, 0, 256<<10, 1<<20),
			operation:   oneOf(rnd, operationNames...),
			fault:       oneOf(rnd, faultNames...),
		}
		p.latency = p.timing.Heartbeat / oneOf[time.Duration](rnd, 1000, 1000, 100)
		p.snapshotBytes = int64(max(4<<10, p.stateBytes()>>rnd.Intn(6)))
		switch rnd.Intn(64) {
		case 0:
			p.uptime = 12 * time.Minute // outlasts idempotency keys and the history
		case 1, 2, 3, 4:
			p.uptime = time.Minute
		}
		if p.possible() {
			return p
		}
	}
}

func (p plan) stateBytes() int { return bulkKeys*p.valueBytes + p.staticBytes }

// scaled converts a duration from the default timing to the plan's.
func (p plan) scaled(d time.Duration) time.Duration { return d * (p.timing.RPC / TimingLAN.RPC) }

func (p plan) possible() bool {
	if p.logStore != "" && (p.operation == "join" || p.fault == "slow disk" || p.fault == "stalling disk" || p.fault == "hung disk") {
		return false // these need disks in memory
	}
	switch p.operation {
	case "promotion":
		return p.replicas > 0
	case "removal":
		return p.voters > 3
	case "level change":
		return p.level < store.Level
	case "securing":
		return !p.tls
	case "CA rotation":
		return p.tls && p.level >= raftconf.LevelKeys
	case "index build":
		return p.level >= store.LevelData
	}
	return true
}

func (p plan) String() string {
	return fmt.Sprintf("%s during %s; %d voters, %d replicas, TLS %v, heartbeat %v, latency %v, window %d, log %q, level %d, uptime %v, "+
		"turbulence %v, values of %d bytes, state of %d, large %v, snapshots every %d", p.fault, p.operation, p.voters, p.replicas, p.tls, p.timing.Heartbeat,
		p.latency, p.window, p.logStore, p.level, p.uptime, p.turbulence, p.valueBytes, p.stateBytes(), p.large, p.snapshotBytes)
}

// leastHistory is the number of operations below which a history shows nothing.
const leastHistory = 10

// search is the run of a plan.
type search struct {
	*sim
	plan
	rnd   *random
	certs *testCerts
	// machines has a token for each machine. Its holder may stop and start the member.
	machines map[string]chan struct{}
	// stopChecked stops the clients whose history is checked, and waits for them.
	stopChecked func()

	// begun receives the operation's announcement, and struck is closed when the fault is about to strike.
	begun  chan underWay
	struck chan struct{}
	// Until loadFaultsUntil, members may fail while they load. restarting has the goroutines that restart them.
	loadFaultsUntil atomic.Pointer[time.Time]
	restarting      sync.WaitGroup
	lastLoadFault   atomic.Int64 // in Unix nanoseconds

	mu      sync.Mutex
	secured map[string]bool // members that start with a certificate even without plan.tls
	rates   map[string]int  // of the limited links, by member
	// ledAtStrike is the leader when the operation began.
	ledAtStrike string
	leaving     string          // the member that is being removed
	victims     map[string]harm // by member
	repairs     []func()        // undo the fault
}

func runSearch(t *testing.T, p plan) {
	t.Log(p)
	r := &search{plan: p, rnd: newRandom(int64(p.seed)), certs: newTestCerts(t), secured: map[string]bool{}, rates: map[string]int{}, victims: map[string]harm{}}
	dir := ""
	if p.logStore != "" {
		dir = t.TempDir()
	}
	history := oneOf[uint64](r.rnd, 1, 16)
	configure := func(c *Config) {
		c.Timing, c.SnapshotBytes, c.HistoryRevisions = p.timing, p.snapshotBytes, history
		c.firstLevel, c.HoldLevel = p.level, p.level
		r.mu.Lock()
		defer r.mu.Unlock()
		if p.tls || r.secured[c.ID] {
			secureConfig(t, c, r.certs.of(c.ID))
		}
		if dir != "" {
			onFiles(dir, p.logStore, nil)(c)
		}
		if p.large {
			withLargeStates(c, r.whileDropped)
		}
	}
	runSimWith(t, p.voters+p.replicas, 2, configure, func(s *sim) {
		r.sim = s
		s.allow(p.uptime + p.scaled(10*time.Minute))
		r.run()
	})
}

func (r *search) run() {
	r.begun, r.struck, r.machines = make(chan underWay, 1), make(chan struct{}), map[string]chan struct{}{}
	for _, id := range r.ids {
		r.machines[id] = make(chan struct{}, 1)
	}
	jitter := newRandom(int64(r.seed))
	r.net.Mu.Lock()
	r.net.Latency = func() time.Duration { return r.latency/5 + time.Duration(jitter.Intn(int(r.latency*4/5))) }
	r.net.Window = r.window
	r.net.Mu.Unlock()
	r.converge()
	time.Sleep(r.uptime) // virtual

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	stop := func() {
		r.loadFaultsUntil.Store(nil)
		cancel()
		r.repair()
		r.restarting.Wait()
		running.Wait()
	}
	defer stop()
	running.Go(func() { r.sendCommands(ctx) })
	running.Go(func() { r.forgetOldSnapshots(ctx) })
	if r.turbulence {
		r.turbulent()
	}
	r.assignRoles()
	r.fill("static/", r.staticBytes/(32<<10), 32<<10)
	r.fill("bulk/", bulkKeys, r.valueBytes)
	running.Go(func() { r.writeSteadily(ctx) })
	r.startChecked(int64(r.seed)*2, 3, r.scaled(300*time.Millisecond))
	defer r.stopChecked()
	r.eventually("the clients have a history", func() bool { // a restore ends it
		r.sim.mu.Lock()
		defer r.sim.mu.Unlock()
		return len(r.history) >= leastHistory && r.added > 0
	})
	time.Sleep(r.scaled(time.Second + time.Duration(r.rnd.Intn(int(time.Second))))) // virtual

	running.Go(func() {
		defer close(r.begun)
		operations[r.operation](r, ctx)
	})
	r.strike()
	r.requireRecovery()

	stop()
	r.stopChecked()
	if r.leaving != "" {
		r.removeForGood(r.leaving)
	}
	r.restartStopped()
	r.settleAll()
	r.converge()
	r.requireOneConfiguration()
	r.checkHistory(leastHistory)
	r.checkCounter()
}

// startChecked starts clients whose history is checked at the end.
func (r *search) startChecked(seed int64, clients int, pause time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	r.pause = pause
	wg := r.load(ctx, seed, clients, 4)
	r.stopChecked = func() {
		cancel()
		wg.Wait()
	}
}

// turbulent runs faults that heal and changes of the membership, under a heavy load of small requests and with late messages.
func (r *search) turbulent() {
	r.add(r.leader())
	r.startChecked(int64(r.seed)*2+1, 8, r.scaled(20*time.Millisecond))
	defer r.stopChecked()
	ctx, cancel := within(r.scaled(12 * time.Second))
	defer r.stragglers(ctx, int64(r.seed)).Wait()
	defer cancel()
	membership := r.logStore == "" && r.rnd.Intn(2) == 0
	for ctx.Err() == nil {
		switch {
		case r.logStore == "" && r.rnd.Intn(20) == 0:
			r.stallAllDisks(time.Duration(1+r.rnd.Intn(20)) * time.Second)
		case membership && r.rnd.Intn(3) > 0:
			r.memberNemesis(r.rnd)
		default:
			r.nemesis(r.rnd)
		}
	}
	r.heal()
	for _, n := range r.up() {
		require.NoError(r.t, n.Err(), "member %s", n.ID())
	}
	r.settleAll()
}

// assignRoles gives the cluster the plan's numbers of voters and replicas, whatever turbulence has made of it.
func (r *search) assignRoles() {
	for _, id := range r.ids {
		if len(r.in()) < r.voters+r.replicas && !r.isIn(id) {
			r.wipe(id)
			r.join(id, r.leader(), true)
		}
	}
	for i, id := range r.in() {
		if i >= r.voters+r.replicas {
			r.removeForGood(id)
			continue
		}
		change, role := (*Node).PromoteMember, "voter"
		if i >= r.voters {
			change, role = (*Node).DemoteMember, "replica"
		}
		r.eventually(id+" becomes a "+role, func() bool {
			ctx, cancel := within(r.scaled(5 * time.Second))
			defer cancel()
			asks := r.node(id).storage.becomesVoter.Load() // it would undo a demotion
			_, err := change(r.leader(), ctx, id)
			return err == nil && !asks
		})
	}
	r.converge()
}

// eventually fails the test unless done reports true within a minute.
func (r *search) eventually(what string, done func() bool) {
	r.t.Helper()
	for end := time.Now().Add(r.scaled(time.Minute)); !done(); time.Sleep(10 * time.Millisecond) { // virtual
		require.True(r.t, time.Now().Before(end), "still waiting until %s\n%s", what, r.describe())
	}
}

// restartStopped starts the members that the fault has stopped.
func (r *search) restartStopped() {
	for _, id := range r.in() {
		if n := r.node(id); n == nil || n.Err() != nil && r.victims[id].mayStop {
			r.crash(id)
			r.start(id)
		}
	}
}

// forgetOldSnapshots bounds the memory of the simulated disks.
func (r *search) forgetOldSnapshots(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(time.Second) { // virtual
		for _, n := range r.up() {
			if d, ok := n.storage.log.(*simDisk); ok {
				d.Mu.Lock()
				d.Snaps = slices.Delete(d.Snaps, 0, max(0, len(d.Snaps)-3))
				d.Mu.Unlock()
			}
		}
	}
}

// The search is only as good as what its seeds draw.
func TestSearchDrawsEveryFaultDuringEveryOperation(t *testing.T) {
	drawn := map[[2]string]bool{}
	for seed := range 5000 {
		p := drawPlan(seed)
		drawn[[2]string{p.operation, p.fault}] = true
	}
	require.Len(t, drawn, len(operations)*len(faults))
}

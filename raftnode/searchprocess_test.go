package raftnode

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
)

// process is one run of a member, from its start to its crash. The search observes and blocks the member through it.
type process struct {
	logger, apply valve
	dead          atomic.Bool
	// applied is the index of the last entry that it began to apply.
	applied atomic.Uint64
	// releases end whatever blocks the process. They are idempotent, and guarded by search.mu.
	releases []func()
}

// valve blocks goroutines while it is shut.
type valve struct{ opened atomic.Pointer[chan struct{}] }

func (v *valve) pass() {
	if opened := v.opened.Load(); opened != nil {
		<-*opened
	}
}

func (v *valve) shut() (open func()) {
	opened := make(chan struct{})
	v.opened.Store(&opened)
	return func() { close(opened) }
}

// instrument connects a member that is about to start to the search.
func (r *search) instrument(c *Config) {
	id, p, onLeading, ledger := c.ID, new(process), c.onLeading, r.ledger
	r.mu.Lock()
	var replayed uint64
	if previous := r.processes[id]; previous != nil && r.rnd.Intn(2) == 0 {
		replayed = previous.applied.Load()
	}
	r.processes[id] = p
	r.mu.Unlock()
	c.Logger = slog.New(blockingHandler{r.log.Handler(), &p.logger, func(record slog.Record) { r.checkError(id, record) }})
	c.onResults = func(l *raft.Log, results []*trivetpb.Result) {
		if err := ledger.applied(l, results); err != nil {
			r.violation("%s applied entry %d of term %d: %v", id, l.Index, l.Term, err)
		}
	}
	c.clockSkew = func() time.Duration { return r.wrongClock.Load().skewOf(id) }
	c.onEntry = func(index uint64, entry *trivetpb.Entry) {
		r.noteTimeBounds(id, index, entry)
		p.applied.Store(index)
		if index <= replayed { // a replay takes time, so that requests arrive during it
			time.Sleep(r.scaled(300*time.Millisecond) / time.Duration(replayed)) // virtual
		}
		r.signal(event{applying, id})
		p.apply.pass()
	}
	c.onLeading = func(term uint64) {
		onLeading(term)
		r.signal(event{elected, id})
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.onElected != nil {
			r.onElected(id)
		}
	}
	if s := c.storage; s != nil {
		disk := s.Log.(*simDisk)
		ledger.setDisk(id, disk)
		s.Log = observedLog{disk, ledger}
		s.Stable = observedVotes{s.Stable, func(term uint64, candidate string) {
			if !p.dead.Load() { // otherwise the write is lost
				r.checkVote(ballot{id, s.Incarnation, term}, candidate)
				r.signal(event{voted, id})
			}
		}}
	}
}

func (r *search) processOf(id string) *process {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.processes[id]
}

// holdUntilRepair calls release at the next repair, or as soon as the member is down.
func (r *search) holdUntilRepair(id string, release func()) {
	if r.node(id) == nil {
		release()
		return
	}
	r.allowErrors(id, loggedStuck)
	release = sync.OnceFunc(release)
	r.onRepair(release)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.processes[id].releases = append(r.processes[id].releases, release)
}

func (r *search) blockLogger(id string) { r.holdUntilRepair(id, r.processOf(id).logger.shut()) }
func (r *search) blockApply(id string)  { r.holdUntilRepair(id, r.processOf(id).apply.shut()) }

func (r *search) blockDisk(id string) {
	r.allowErrors(id, loggedDiskStall)
	r.holdUntilRepair(id, r.hangDisk(id))
}

// stallDisk is like blockDisk, but ends after the limit, and before the disk timeout, at which a member is meant to stop.
func (r *search) stallDisk(id string, limit time.Duration) {
	if n := r.node(id); n != nil {
		release := sync.OnceFunc(r.hangDisk(id))
		time.AfterFunc(min(limit, n.cfg.DiskTimeout*4/5), release)
		r.holdUntilRepair(id, release)
	}
}

// blockRaft stops Raft's main loop, with a request of term 0 whose rejection nobody receives.
func (r *search) blockRaft(id string) {
	n, response, released := r.node(id), make(chan raft.RPCResponse), make(chan struct{})
	if n == nil || n.Term() == 0 {
		return
	}
	r.holdUntilRepair(id, func() { close(released) })
	r.background.Go(func() {
		if n.transport.Inject(&raft.AppendEntriesRequest{RPCHeader: headerOf(n), PrevLogEntry: 1}, response) {
			<-released
			<-response
		}
	})
}

// pauseProcess approximates SIGSTOP: a paused leader still believes that it leads when it resumes. Other goroutines run
// until they need the network, the disk, Raft or the state machine.
func (r *search) pauseProcess(id string) {
	r.net.Freeze(id, true)
	r.holdUntilRepair(id, func() { r.net.Freeze(id, false) })
	r.blockDisk(id)
	r.blockRaft(id)
	r.blockApply(id)
}

// powerOff crashes members at the same instant. Unlike with sim.crash, disks in memory lose the writes in flight.
func (r *search) powerOff(ids ...string) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, id := range ids {
		n, m, p := r.node(id), r.members[id], r.processOf(id)
		if n == nil {
			continue
		}
		p.dead.Store(true)
		p.logger.opened.Store(nil) // Close may log
		crashed := make(chan struct{})
		wg.Go(func() {
			defer close(crashed)
			r.crash(id)
		})
		wg.Go(func() {
			<-n.Done() // it acknowledges nothing after this
			synced := m.disk.clone()
			r.ledger.setDisk(id, synced)
			r.mu.Lock()
			releases := p.releases
			r.mu.Unlock()
			for _, release := range releases {
				release()
			}
			<-crashed
			m.disk = synced
		})
	}
}

// powerOn starts all members that are down.
func (r *search) powerOn() {
	for _, id := range r.in() {
		if r.node(id) == nil {
			r.start(id)
		}
	}
}

// An event is a moment at which a fault is more likely to do harm than at a random one.
type event struct {
	kind   eventKind
	member string
}

type eventKind int

const (
	voted        eventKind = iota // the vote is synced
	elected                       // the term-start entry is applied
	applying                      // an entry is about to be applied
	acknowledged                  // a client has the result of a write
)

// signal passes an event to awaitEvent, if that is waiting.
func (r *search) signal(e event) {
	if f := r.onEvent.Load(); f != nil {
		(*f)(e)
	}
}

// awaitEvent returns the member at which the next event of a kind happens, or "" after the timeout.
func (r *search) awaitEvent(kind eventKind, timeout time.Duration) string {
	happened := make(chan string, 1)
	r.onEvent.Store(new(func(e event) {
		if e.kind == kind {
			select {
			case happened <- e.member:
			default:
			}
		}
	}))
	defer r.onEvent.Store(nil)
	select {
	case id := <-happened:
		return id
	case <-time.After(timeout): // virtual
		return ""
	}
}

// observedVotes reports each vote that raftstore.Stable has synced.
type observedVotes struct {
	raft.StableStore
	voted func(term uint64, candidate string)
}

func (s observedVotes) Set(key, value []byte) error {
	const termAt, candidateAt = 4, 12 // after a checksum
	err := s.StableStore.Set(key, value)
	if err == nil && string(key) == "LastVoteTerm" && len(value) > candidateAt {
		s.voted(binary.BigEndian.Uint64(value[termAt:]), string(value[candidateAt:]))
	}
	return err
}

// blockingHandler blocks at the levels that a server logs by default. A blocking io.Writer would hold slog's mutex, and
// virtual time stops while a goroutine waits for a mutex.
type blockingHandler struct {
	slog.Handler
	valve   *valve
	onError func(slog.Record)
}

func (h blockingHandler) Handle(ctx context.Context, record slog.Record) error {
	if record.Level >= slog.LevelError {
		h.onError(record)
	}
	if record.Level >= slog.LevelInfo {
		defer h.valve.pass()
	}
	return h.Handler.Handle(ctx, record)
}

func (h blockingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return blockingHandler{h.Handler.WithAttrs(attrs), h.valve, h.onError}
}

// trace keeps the log of a seed's members and faults, because a seed that fails may pass when it is repeated.
type trace struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (t *trace) Write(line []byte) (int, error) {
	if os.Getenv("TRIVET_TEST_LOG") != "" {
		return os.Stderr.Write(line)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.Write(line)
}

// flush prints at once: the output of testing.T is lost if the process panics.
func (t *trace) flush(p plan) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fmt.Printf("=== log of seed %d (%v)\n%s=== end of the log of seed %d\n", p.seed, p, &t.text, p.seed)
	t.text.Reset()
}

// note records a step of the search in the trace.
func (r *search) note(format string, args ...any) {
	r.log.Info("SEARCH: " + fmt.Sprintf(format, args...))
}

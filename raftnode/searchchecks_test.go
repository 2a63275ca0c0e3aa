package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// With the default timing:
const (
	// failoverTime is how long a healthy cluster may take to route around one member.
	failoverTime = 3 * time.Second
	// burstRecoveryTime is how long members may take to serve after a repair. Each silent connection must time out first.
	burstRecoveryTime = 10 * time.Second
	// recoveryTime is how long the cluster has to recover from a lasting fault, apart from the time that snapshots need on limited links.
	recoveryTime = 20 * time.Second
	// steadyTime is how long it must then pass every check.
	steadyTime = 8 * time.Second
	checkEvery = time.Second
)

// handshakeBytes is what the dozen TLS connections between two members cost in one direction. On a link of 40 kB/s, they keep a
// member that has just started busy for many seconds.
const handshakeBytes = 48 << 10

// recoveryLimit allows for a transfer that the fault interrupts, another one, and the log that grows meanwhile.
func (r *search) recoveryLimit() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	var handshakes uint64
	if r.tls || len(r.secured) > 0 {
		handshakes = uint64(r.voters+r.replicas) * handshakeBytes
	}
	var transfer time.Duration
	for id, rate := range r.rates {
		if rate > r.loadRate() {
			// A leader whose link still carries the load keeps leading, and its followers share that link. So does one
			// without which there is no healthy quorum, because another voter is catching up.
			needed := r.operation == "snapshot transfer" && r.voters-2 <= r.voters/2
			if followers := r.voters + r.replicas - 1; id == r.ledAtStrike && (needed || rate >= followers*r.loadRate()) {
				rate /= followers
			}
			for _, n := range r.up() {
				transfer = max(transfer, time.Duration(n.store.Stats().Bytes+uint64(r.snapshotBytes)+handshakes)*time.Second/time.Duration(rate))
			}
		}
	}
	return r.scaled(recoveryTime) + 4*transfer
}

// requireRecovery fails the test if a check fails after the recovery limit. It returns once all have passed for a while, which
// for some seeds is long enough to see a member that relapses. The limit counts from the last fault, since a slow member is
// replaced only beside a healthy quorum.
func (r *search) requireRecovery() {
	struck, limit := time.Now(), r.recoveryLimit()
	steady := r.scaled(oneOf(r.rnd, steadyTime, steadyTime, steadyTime, recoveryTime+steadyTime))
	var slowSuccessors []string
	if victims := r.struckBefore(); r.fault == "slow link" && slices.Contains(victims, r.ledAtStrike) {
		slowSuccessors = slices.DeleteFunc(victims, func(id string) bool { return id == r.ledAtStrike })
	}
	var applied []uint64                                                                            // the highest index at each check
	for lastFailure := struck; time.Since(lastFailure) < steady; time.Sleep(r.scaled(checkEvery)) { // virtual
		began, highest := time.Now(), uint64(0)
		for _, n := range r.up() {
			highest = max(highest, n.store.Index())
			// A member finds out that its link is slow only while it leads, so a slow successor takes as long again.
			if slices.Contains(slowSuccessors, n.ID()) && n.proposer.Leading() != nil {
				struck, slowSuccessors = began, nil
			}
		}
		applied = append(applied, highest)
		if failures := r.check(applied[max(0, len(applied)-4)]); len(failures) > 0 {
			lastFailure = time.Now()
			require.Less(r.t, min(began.Sub(struck), began.Sub(time.Unix(0, r.lastLoadFault.Load()))), limit, "the cluster has not recovered:\n%s\n%s", strings.Join(failures, "\n"), r.describe())
		}
	}
}

// check checks all members at once, and returns what failed. earlier is an index that was applied a few seconds ago.
func (r *search) check(earlier uint64) []string {
	nodes := r.up()
	failures := make([]string, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			if failure := r.checkMember(n, earlier); failure != "" {
				failures[i] = n.ID() + " " + failure
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(failures, func(f string) bool { return f == "" })
}

func (r *search) checkMember(n *Node, earlier uint64) (failure string) {
	r.mu.Lock()
	leaving := n.ID() == r.leaving
	r.mu.Unlock()
	h := r.harmOf(n.ID())
	if leaving {
		h = harm{mayStop: true}
	}
	if err := n.Err(); err != nil {
		if strings.Contains(err.Error(), errLoadFault.Error()) {
			return "is being restarted"
		}
		if !h.mayStop {
			r.t.Errorf("%s has stopped: %v", n.ID(), err)
		}
		return ""
	}
	reasons := n.Ready(0)
	switch {
	case h.catchesUp && n.store.Index() < earlier:
		return "does not catch up"
	case h.recovers && len(reasons) > 0:
		return "is not ready"
	case len(reasons) > 0:
		return ""
	}
	if h.recovers {
		if p := simPut(n, "check", r.rnd.noise(2000), r.timing.RPC); p != nil {
			return fmt.Sprint("does not commit a write: ", p)
		}
	}
	if _, err := simGet(n, "check", r.timing.RPC); err != nil && (h.recovers || len(n.Ready(0)) == 0) {
		return fmt.Sprint("is ready, but does not serve a read: ", err)
	}
	view, err := n.store.View(0)
	if err != nil {
		return fmt.Sprint("has no state: ", err)
	}
	defer view.Close()
	if index, ok := view.Index("rows"); ok && index.State != trivetpb.SnapshotIndex_READY && h.recovers {
		return "has not built the index"
	}
	return ""
}

// requireService fails the test unless each of the members commits a write and serves a read within the limit.
func (r *search) requireService(limit time.Duration, ids ...string) {
	r.t.Helper()
	end, timeout := time.Now().Add(limit), r.scaled(time.Second)
	for _, id := range ids {
		r.requireWithin(time.Until(end), id+" serves", func() bool {
			if simPut(r.node(id), "check", "v", timeout) != nil {
				return false
			}
			_, err := simGet(r.node(id), "check", timeout)
			return err == nil
		})
	}
}

// requireRepaired requires that no fault has a lasting effect: all members serve, have forgotten the configurations that
// were truncated, and log no more errors.
func (r *search) requireRepaired() {
	r.t.Helper()
	r.requireService(r.scaled(burstRecoveryTime), r.in()...)
	for _, n := range r.up() {
		r.requireWithin(r.timing.RPC, n.ID()+" admits peers by the configuration that raft uses", func() bool {
			return slices.Equal(n.confs.Known().Newest.Servers, n.configuration().Servers)
		})
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.allowedErrors)
}

// requireWithin fails the test unless done reports true within the limit.
func (r *search) requireWithin(limit time.Duration, what string, done func() bool) {
	r.t.Helper()
	for end := time.Now().Add(limit); !done(); time.Sleep(10 * time.Millisecond) { // virtual
		r.requireNoneStopped()
		if time.Now().After(end) {
			r.note("VIOLATION: still waiting until %s", what)
			r.t.Fatalf("after %v, still waiting until %s\n%s", limit, what, r.describe())
		}
	}
}

func (r *search) eventually(what string, done func() bool) {
	r.t.Helper()
	r.requireWithin(r.scaled(time.Minute), what, done)
}

// requireNoneStopped fails the test if a member has taken itself out of service, other than for its removal.
func (r *search) requireNoneStopped() {
	r.t.Helper()
	for _, n := range r.up() {
		if err := n.Err(); err != nil && (n.ID() != r.leaving || !errors.Is(err, ErrRemoved)) {
			r.t.Fatalf("%s has stopped: %v", n.ID(), err)
		}
	}
}

// ballot is the one vote that a data directory has in a term.
type ballot struct {
	member, incarnation string
	term                uint64
}

func (r *search) checkVote(b ballot, candidate string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if earlier, ok := r.votes[b]; ok && earlier != candidate {
		r.violation("%s voted for both %s and %s in term %d", b.member, earlier, candidate, b.term)
	}
	r.votes[b] = candidate
}

func (r *search) describe() string {
	var b strings.Builder
	for _, n := range r.up() {
		fmt.Fprintf(&b, "%s: %v of %q in term %d, last %d, commit %d, applied %d, %d snapshots installed, not ready: %q\n", n.ID(), n.raft.State(), n.leaderID(),
			n.Term(), n.raft.LastIndex(), n.raft.CommitIndex(), n.store.Index(), n.counters.snapshotsRestored.Load(), n.Ready(0))
	}
	return b.String()
}

package raftnode

import (
	"fmt"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/datadir"
)

// A model of the initial members' agreement (bootstrapper), with arbitrary delays, crashes and wiped
// directories instead of a network.

type initialMember struct {
	id string
	// The member's disk.
	incarnation  string
	incarnations map[string]string // with which it has bootstrapped
	follows      bool
	knows        bool // it knows a committed configuration
	stopped      bool // it was told that its directory was replaced
	// The member's process, nil while it is down. run counts the processes.
	f   *bootstrapper
	run int
	// decided is set between the decision to bootstrap and its write.
	decided bool
}

func (m *initialMember) begun() bool { return m.incarnations != nil || m.follows }

type bootstrapCall struct {
	from, to *initialMember
	run      int
	asked    uint64
	response *trivetpb.HelloReply // nil while the call is in flight
}

type bootstrapModel struct {
	t           *testing.T
	rnd         *random
	members     []*initialMember
	peers       map[string]string
	under       []*bootstrapCall
	incarnation int
	wipes       int // how many directories may still be wiped
	// established is the proposal with which a majority has bootstrapped. That majority may have committed
	// entries.
	established map[string]string
	wrong       string // the first fault that check found
	verbose     bool
}

func (w *bootstrapModel) tell(format string, args ...any) {
	if w.verbose {
		w.t.Logf(format, args...)
	}
}

func (w *bootstrapModel) wipe(m *initialMember) {
	w.incarnation++
	*m = initialMember{id: m.id, incarnation: fmt.Sprint("f", w.incarnation), run: m.run + 1}
	w.tell("%s has the new folder %s", m.id, m.incarnation)
}

func (w *bootstrapModel) start(m *initialMember) {
	m.run++
	m.f = newBootstrapper(m.id, &datadir.Storage{Incarnation: m.incarnation, Peers: w.peers, Formed: m.incarnations != nil, Incarnations: m.incarnations})
	w.tell("%s starts", m.id)
}

// response models peerAdmission.Admit.
func (w *bootstrapModel) response(m *initialMember, q *bootstrapCall, asker string) *trivetpb.HelloReply {
	r := &trivetpb.HelloReply{Incarnation: m.incarnation}
	switch {
	case !m.begun():
		r.Forming, r.Folders = true, m.f.currentProposal()
	case !m.knows:
		r.Folders = m.f.finalProposal()
	case w.established[q.from.id] == asker:
		r.Named = true
	default:
		r.Code = trivetpb.HelloReply_OTHER_FOLDER
	}
	return r
}

// step lets one random event happen.
func (w *bootstrapModel) step(faults bool) {
	m := w.members[w.rnd.Intn(len(w.members))]
	what := w.rnd.Intn(20)
	switch {
	case what < 8 && len(w.under) > 0:
		i := w.rnd.Intn(len(w.under))
		q := w.under[i]
		if q.response == nil && q.to.f != nil && q.from.run == q.run {
			q.response = w.response(q.to, q, q.from.incarnation)
			w.tell("%s (%s) answers %s: %v", q.to.id, q.to.incarnation, q.from.id, q.response)
			return
		}
		w.under = append(w.under[:i], w.under[i+1:]...)
		if q.response == nil || q.from.run != q.run || q.from.f == nil || q.from.begun() {
			return // lost
		}
		w.tell("%s (%s) hears %s", q.from.id, q.from.incarnation, q.to.id)
		if q.response.Code == trivetpb.HelloReply_OTHER_FOLDER {
			q.from.stopped, q.from.f = true, nil
			return
		}
		q.from.f.addResponse(q.to.id, q.asked, q.response)
	case what < 14:
		to := w.members[w.rnd.Intn(len(w.members))]
		if m.f != nil && !m.begun() && to != m && len(w.under) < 20 {
			w.under = append(w.under, &bootstrapCall{from: m, to: to, run: m.run, asked: m.f.currentRound()})
		}
	case what < 17:
		switch {
		case m.f == nil && !m.stopped:
			w.start(m)
		case m.f == nil || m.begun():
		case m.decided:
			m.incarnations, m.decided = m.f.currentProposal(), false
			w.tell("%s (%s) begins with %v", m.id, m.incarnation, m.incarnations)
		case m.f.foundInCluster():
			m.follows = true
		default:
			m.decided = m.f.decide()
		}
	case what < 18: // a member hears of a committed configuration
		if m.f != nil && m.begun() && w.established != nil && w.established[m.id] == m.incarnation {
			m.knows = true
		}
	case what < 19 && faults && w.rnd.Intn(3) == 0:
		w.tell("%s crashes", m.id)
		m.f, m.decided = nil, false
		m.run++
	case what == 19 && faults && w.wipes > 0 && w.rnd.Intn(5) == 0:
		w.wipes--
		w.wipe(m)
	}
}

// ended reports whether every member has bootstrapped, or was told that it cannot.
func (w *bootstrapModel) ended() bool {
	for _, m := range w.members {
		if !m.begun() && !m.stopped {
			return false
		}
	}
	return true
}

func (w *bootstrapModel) check() {
	var with map[string]string
	var who string
	for _, m := range w.members {
		switch {
		case m.incarnations == nil:
			continue
		case with == nil:
			with, who = m.incarnations, m.id
		case !maps.Equal(with, m.incarnations):
			w.fail("%s has begun with %v, %s with %v", who, with, m.id, m.incarnations)
		}
		if w.established != nil && !maps.Equal(w.established, m.incarnations) {
			w.fail("a majority has begun with %v, %s with %v", w.established, m.id, m.incarnations)
		}
		begun := 0
		for _, other := range w.members {
			if other.incarnations != nil && other.incarnation == m.incarnations[other.id] {
				begun++
			}
		}
		if w.established == nil && begun > len(w.members)/2 {
			w.established = m.incarnations
			w.tell("a majority has begun with %v", m.incarnations)
		}
	}
}

func (w *bootstrapModel) fail(format string, args ...any) {
	if w.wrong == "" {
		w.wrong = fmt.Sprintf(format, args...)
		w.tell("WRONG: %s", w.wrong)
	}
}

// While only a minority is wiped, no two members bootstrap with different proposals, and none with another than
// the majority's. Eventually all bootstrap, except those that were wiped too late.
func TestInitialMembersAgreeOnOneBootstrapProposal(t *testing.T) {
	longtest.Skip(t)
	late := 0
	for seed := range int64(4_000) {
		w := runFirstMembers(t, seed, false)
		if w.wrong != "" {
			runFirstMembers(t, seed, true)
			t.Fatalf("seed %d: %s", seed, w.wrong)
		}
		for _, m := range w.members {
			if w.established[m.id] != m.incarnation {
				late++
				require.True(t, m.stopped)
			}
		}
	}
	require.Greater(t, late, 10, "members wiped after the beginning")
}

func runFirstMembers(t *testing.T, seed int64, verbose bool) *bootstrapModel {
	n := 3
	if seed%4 == 0 {
		n = 2 + int(seed/4%4)
	}
	w := &bootstrapModel{t: t, rnd: newRandom(seed), peers: map[string]string{}, wipes: (n - 1) / 2, verbose: verbose}
	for i := range n {
		m := &initialMember{id: fmt.Sprint("n", i+1)}
		w.peers[m.id] = m.id + ":1"
		w.members = append(w.members, m)
		w.wipe(m)
	}
	for range 100 + w.rnd.Intn(200) {
		w.step(true)
		w.check()
	}
	for range 5000 {
		w.step(false)
		w.check()
		if w.ended() || w.wrong != "" {
			break
		}
	}
	if w.established == nil || !w.ended() {
		w.fail("not all have begun in the end")
	}
	return w
}

// A response from an earlier round is not agreement, because this member had another proposal then, and may
// have sent it to the others.
func TestBootstrapIgnoresResponsesOfEarlierRounds(t *testing.T) {
	f := newBootstrapper("n1", &datadir.Storage{Incarnation: "a", Peers: map[string]string{"n1": "1", "n2": "2", "n3": "3"}})
	lost := map[string]string{"n1": "a", "n2": "b", "n3": "c"}
	kept := map[string]string{"n1": "a", "n2": "d", "n3": "c"}
	forming := func(incarnation string, holds map[string]string) *trivetpb.HelloReply {
		return &trivetpb.HelloReply{Incarnation: incarnation, Forming: true, Folders: holds}
	}
	begun := func(incarnation string, with map[string]string) *trivetpb.HelloReply {
		return &trivetpb.HelloReply{Incarnation: incarnation, Folders: with}
	}
	f.addResponse("n3", f.currentRound(), forming("c", lost))
	asked := f.currentRound() // twice: n2 responded, was wiped, and responded again
	f.addResponse("n2", asked, forming("d", kept))
	require.Equal(t, kept, f.currentProposal())
	f.addResponse("n2", asked, forming("b", lost)) // the first response
	require.Equal(t, lost, f.currentProposal())
	require.False(t, f.decide())
	f.addResponse("n3", f.currentRound(), begun("c", kept))
	require.Equal(t, kept, f.currentProposal())
	require.False(t, f.decide())
	f.addResponse("n2", f.currentRound(), forming("d", kept))
	require.False(t, f.decide(), "n3 answered before")
	f.addResponse("n3", f.currentRound(), begun("c", kept))
	require.True(t, f.decide())
	f.addResponse("n2", f.currentRound(), forming("e", lost))
	require.Equal(t, kept, f.currentProposal(), "for ever")
}

// A member that finds two different final proposals adopts neither. Nor does it adopt one that lacks its own
// incarnation.
func TestBootstrapAdoptsNoFinalProposalThatConflictsOrOmitsItsIncarnation(t *testing.T) {
	f := newBootstrapper("n3", &datadir.Storage{Incarnation: "c", Peers: map[string]string{"n1": "1", "n2": "2", "n3": "3"}})
	for range 3 {
		f.addResponse("n1", f.currentRound(), &trivetpb.HelloReply{Incarnation: "a", Folders: map[string]string{"n1": "a", "n2": "b", "n3": "c"}})
		f.addResponse("n2", f.currentRound(), &trivetpb.HelloReply{Incarnation: "e", Folders: map[string]string{"n1": "d", "n2": "e", "n3": "c"}})
		require.False(t, f.decide())
	}
	f = newBootstrapper("n3", &datadir.Storage{Incarnation: "x", Peers: map[string]string{"n1": "1", "n2": "2", "n3": "3"}})
	for _, id := range []string{"n1", "n2", "n1", "n2"} {
		f.addResponse(id, f.currentRound(), &trivetpb.HelloReply{Incarnation: map[string]string{"n1": "a", "n2": "b"}[id],
			Folders: map[string]string{"n1": "a", "n2": "b", "n3": "c"}})
		require.False(t, f.decide())
	}
}

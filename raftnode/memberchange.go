package raftnode

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/raftconf"
	"trivet/raftnode/internal/readindex"
	"trivet/store"
	"trivet/trivetpb"
)

// A change of the membership, on the leader.
//
// It is decided on the newest committed configuration, and made on that one or
// not at all: raft takes a change with the entry (prevIndex) that its
// configuration must be. So nothing here needs to hold others up: of two changes
// that were decided on the same configuration one is made, and the other decided
// anew. raft itself takes none while one is not committed, which makes them one
// at a time (Raft dissertation §4.1), and none before something of its own term
// is committed, as that is not safe (Ongaro, "bug in single-server membership
// changes", raft-dev, 2015). Nor does this before the term's marker is applied:
// until then the committed configuration known here may be an old one.
//
// raft's future is one thing that is waited for; the others are the time, and
// the node's end, after which a future may never answer.

// changeAsLeader makes a change if this node leads, and else answers NO_LEADER: look
// again.
func (n *Node) changeAsLeader(ctx context.Context, req *trivetpb.MembershipRequest) *trivetpb.MembershipReply {
	maybeApplied, changed := false, false
	refuse := func(p *trivetpb.Problem) *trivetpb.MembershipReply {
		// A voter is added in two steps, and a refusal of the second must not deny the first.
		return &trivetpb.MembershipReply{Problem: withOutcome(p, maybeApplied || changed)}
	}
	if req.Change == trivetpb.MembershipRequest_FINALIZE {
		return &trivetpb.MembershipReply{Problem: n.finalizeAsLeader(ctx)}
	}
	if req.Change == trivetpb.MembershipRequest_TRANSFER {
		if p := n.transferTo(ctx, req.Id); p != nil {
			return refuse(p)
		}
		_, index, _ := n.confs.Now()
		return &trivetpb.MembershipReply{Index: index, Changed: true, Leader: n.awaitLeader(ctx)}
	}
	for {
		lead := n.proposer.Leading()
		if lead == nil {
			return refuse(&trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: readindex.ErrNotLeading.Error()})
		}
		conf, index, _ := n.confs.Now()
		step, p := n.decide(req, conf)
		switch {
		case p != nil:
			return refuse(p)
		case step == nil:
			return &trivetpb.MembershipReply{
				Index: index, Changed: changed, Members: configured(conf),
				UnknownMember: req.Change == trivetpb.MembershipRequest_REMOVE && !changed && n.neverRemoved(ctx, req.Id),
			}
		}
		if step.catchUp && !n.awaitCaughtUp(ctx, req.Id, step.do == nil) {
			if p := n.stillLeads(lead); p != nil {
				return refuse(p)
			}
			if req.Change == trivetpb.MembershipRequest_ADD {
				return &trivetpb.MembershipReply{Index: index, Changed: changed, CatchingUp: true, Members: configured(conf)}
			}
			return refuse(conflict("member %s has not caught up in time; it remains a replica", req.Id))
		}
		if step.do == nil {
			continue // its folder is known now
		}
		if step.catchUp {
			if err := n.capacity.CheckPromotion(ctx, req.Id); err != nil {
				return refuse(conflict("%v", err))
			}
		}
		if step.voters != nil {
			if p := n.checkQuorum(ctx, step.voters); p != nil {
				return refuse(p)
			}
		}
		if step.self {
			// The leader that removes itself could commit that and then step down:
			// it would lead a cluster that it is no member of until then, and leave
			// one without a leader, that waits for an election timeout. Handed over
			// first, it is removed like any other, and writes go on.
			if p := n.transferTo(ctx, ""); p != nil && !groupcommit.IsNotLeader(p) {
				// Whoever leads now, nothing of the change itself was made.
				return refuse(&trivetpb.Problem{Code: p.Code, Detail: "cannot transfer leadership before the change: " + p.Detail})
			}
			return refuse(&trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: "leadership was transferred so that this member can be removed or demoted"})
		}
		n.log.Info("changing the membership", "change", req.Change.String(), "member", req.Id, "address", req.Peer, "on", index)
		var err error
		if req.Change == trivetpb.MembershipRequest_REMOVE {
			err = n.noteRemoval(ctx, lead, req.Id)
		} else if step.catchUp {
			err = n.introduceVoter(ctx, conf, index, req.Id)
		}
		if err == nil {
			err = n.makeChange(ctx, step, index)
		}
		switch {
		case err == nil:
			changed = true
		case errors.Is(err, errChangeUnknown):
			maybeApplied = true
			return refuse(&trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: true, Detail: "the change timed out while in flight"})
		case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
			maybeApplied = true
			return refuse(&trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: "the leader was lost while the change was in flight"})
		default:
			// Not made: another change came first, leadership is gone, or nobody
			// took it in time.
			n.log.Debug("a membership change failed", "error", err)
			select {
			case <-ctx.Done():
				return refuse(&trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: "the change timed out: " + err.Error()})
			case <-time.After(groupcommit.RetryPause):
			}
		}
	}
}

func conflict(format string, args ...any) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_MEMBER_CONFLICT, Detail: fmt.Sprintf(format, args...)}
}

// maxMembers bounds a cluster; each is in every configuration and is sent every
// entry by the leader.
const maxMembers = 64

// changeStep is one change of raft's configuration, and what has to hold first.
type changeStep struct {
	// catchUp: the member has to have caught up.
	catchUp bool
	// Voters are those that vote after it, of whom a majority must answer; nil
	// where they stay who they are.
	voters []string
	// self: it takes the leader's own vote.
	self bool
	// do makes the change; nil if that takes a folder that is not known yet.
	do func(r *raft.Raft, prev uint64, timeout time.Duration) raft.IndexFuture
}

// decide says what is to be done to a configuration next: nothing (nil) if it
// is as the change wants it.
func (n *Node) decide(req *trivetpb.MembershipRequest, conf raft.Configuration) (*changeStep, *trivetpb.Problem) {
	id := raft.ServerID(req.Id)
	s, listed := raftconf.ServerOf(conf, req.Id)
	votes := listed && s.Suffrage == raft.Voter
	peer, incarnation, pin := raftconf.SplitAddress(s.Address)
	if len(req.Key) > 0 {
		key := hex.EncodeToString(req.Key)
		if pin != "" && pin != key && (req.Incarnation == "" || incarnation == req.Incarnation) {
			return nil, conflict("member %s %v: %s", req.Id, errOtherKey, otherKeyHint(req.Id))
		}
		pin = key
	}
	recordsIncarnations := n.store.Level() >= raftconf.LevelIncarnations
	address := func(incarnation string) raft.ServerAddress {
		pin := pin
		if !recordsIncarnations {
			incarnation = ""
		}
		if n.store.Level() < raftconf.LevelKeys {
			pin = ""
		}
		return raftconf.ServerAddress(req.Peer, incarnation, pin)
	}
	if req.Change == trivetpb.MembershipRequest_ADD || req.Change == trivetpb.MembershipRequest_MOVE {
		for _, other := range conf.Servers {
			if other.ID != id && raftconf.PeerOf(other) == req.Peer {
				return nil, conflict("the address %s is used by member %s", req.Peer, other.ID)
			}
		}
	}
	promote := &changeStep{
		catchUp: true,
		voters:  append(raftconf.Voters(conf), req.Id),
		do: func(r *raft.Raft, prev uint64, timeout time.Duration) raft.IndexFuture {
			return r.AddVoter(id, s.Address, prev, timeout)
		},
	}
	if recordsIncarnations && incarnation == "" {
		promote.do = nil
	}
	left := without(raftconf.Voters(conf), req.Id)
	switch req.Change {
	case trivetpb.MembershipRequest_ADD:
		switch {
		case listed && peer != req.Peer && incarnation != "" && incarnation == req.Incarnation:
			// It was let in, did not hear of that, and asks again from elsewhere. It
			// cannot say so as a member: it does not run before it is let in.
			return moveStep(s, address(incarnation)), nil
		case listed && peer != req.Peer:
			return nil, conflict("member %s is at %s; to move it to %s, start it there with its data directory", req.Id, peer, req.Peer)
		case listed && req.Incarnation != "" && incarnation != req.Incarnation && (incarnation != "" || votes):
			// A voter without a known folder has one that acknowledged and voted, and
			// does not ask to be let in.
			return nil, conflict("member %s %v: remove it and add it again", req.Id, errDataDirChanged)
		case listed && votes && !req.Voter:
			return nil, conflict("member %s is a voter: demote it, or remove it first", req.Id)
		case listed && recordsIncarnations && incarnation == "" && req.Incarnation != "":
			return moveStep(s, address(req.Incarnation)), nil
		case listed && !votes && req.Voter:
			return promote, nil
		case listed:
			return nil, nil
		case len(conf.Servers) >= maxMembers:
			return nil, conflict("the cluster already has the maximum of %d members", maxMembers)
		}
		return &changeStep{do: func(r *raft.Raft, prev uint64, timeout time.Duration) raft.IndexFuture {
			return r.AddNonvoter(id, address(req.Incarnation), prev, timeout)
		}}, nil

	case trivetpb.MembershipRequest_REMOVE:
		switch {
		case !listed:
			return nil, nil
		case req.Incarnation != "" && incarnation != "" && incarnation != req.Incarnation:
			return nil, conflict("member %s was replaced since its removal was requested: retry to remove the replacement", req.Id)
		}
		step := &changeStep{do: func(r *raft.Raft, prev uint64, timeout time.Duration) raft.IndexFuture {
			return r.RemoveServer(id, prev, timeout)
		}}
		if votes {
			step.voters, step.self = left, req.Id == n.cfg.ID
		}
		return step, lastVoter(votes, left, req.Id)

	case trivetpb.MembershipRequest_PROMOTE:
		switch {
		case !listed:
			return nil, noMember(req.Id)
		case votes:
			return nil, nil
		}
		return promote, nil

	case trivetpb.MembershipRequest_DEMOTE:
		switch {
		case !listed:
			return nil, noMember(req.Id)
		case !votes:
			return nil, nil
		}
		return &changeStep{voters: left, self: req.Id == n.cfg.ID, do: func(r *raft.Raft, prev uint64, timeout time.Duration) raft.IndexFuture {
			return r.DemoteVoter(id, prev, timeout)
		}}, lastVoter(votes, left, req.Id)

	case trivetpb.MembershipRequest_MOVE:
		switch {
		case !listed:
			return nil, noMember(req.Id)
		case incarnation != "" && req.Incarnation != "" && incarnation != req.Incarnation:
			return nil, conflict("member %s %v: remove it and add it again", req.Id, errDataDirChanged)
		}
		if incarnation == "" {
			incarnation = req.Incarnation
		}
		if s.Address == address(incarnation) {
			return nil, nil
		}
		return moveStep(s, address(incarnation)), nil
	}
	return nil, &trivetpb.Problem{Code: trivetpb.Code_BAD_REQUEST, Detail: "unknown membership change"}
}

// moveStep gives a member another address, or its folder, and leaves its role.
func moveStep(s raft.Server, to raft.ServerAddress) *changeStep {
	return &changeStep{do: func(r *raft.Raft, prev uint64, timeout time.Duration) raft.IndexFuture {
		if s.Suffrage == raft.Voter {
			return r.AddVoter(s.ID, to, prev, timeout)
		}
		return r.AddNonvoter(s.ID, to, prev, timeout)
	}}
}

func noMember(id string) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Detail: fmt.Sprintf("member %s does not exist", id)}
}

func lastVoter(votes bool, left []string, id string) *trivetpb.Problem {
	if votes && len(left) == 0 {
		return conflict("member %s is the only voter", id)
	}
	return nil
}

func without(ids []string, id string) []string {
	kept := []string{}
	for _, other := range ids {
		if other != id {
			kept = append(kept, other)
		}
	}
	return kept
}

// errChangeUnknown says that a change was under way when its time was up.
var errChangeUnknown = errors.New("raftnode: the change was in flight")

// makeChange gives raft a change, on the configuration of an entry, and returns
// nil once it is applied here. errChangeUnknown, raft.ErrLeadershipLost and
// raft.ErrRaftShutdown leave open what became of it; after any other error it
// was not made.
func (n *Node) makeChange(ctx context.Context, step *changeStep, on uint64) error {
	timeout := maxMembershipWait
	if deadline, ok := ctx.Deadline(); ok {
		if timeout = time.Until(deadline); timeout <= 0 {
			return context.DeadlineExceeded
		}
	}
	done := make(chan error, 1)
	go func() { done <- n.awaitFuture(step.do(n.raft, on, timeout)) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	case <-n.ctx.Done():
	case <-n.raftStopped:
	}
	return errChangeUnknown
}

// Whoever removes a member that is not there may have removed it before, and not know; or
// has mistyped its id. The configuration does not tell the two apart, so the leader notes
// each removal before it makes it: it comes before the configuration in the log, and a
// note of one that was not made is not looked for while the member is there. The note is
// the remembered answer of a command that does nothing, which all versions know. It lasts
// as long as any (store.IdempotencyMS); a state that is restored from a backup has those
// of the backup, and one that is full of them takes none.

// removalKey is what the idempotency keys of the notes of a member's removals begin with.
// Callers' own are visible characters (docs/http-api.md).
func removalKey(id string) string { return "\x00removed " + id + " " }

// noteRemoval notes that a member is about to be removed. After an error the term is over,
// or being handed over, or ctx has ended.
func (n *Node) noteRemoval(ctx context.Context, lead *groupcommit.Leadership, id string) error {
	command, err := (&trivetpb.Command{
		Command: &trivetpb.Command_RestoreAbort{RestoreAbort: &trivetpb.RestoreAbort{}}, // of no upload
		// A key of its own for each, as a repeat is not remembered for longer than the first.
		IdempotencyKey: strconv.AppendUint([]byte(removalKey(id)), lead.Now(), 10),
		Fingerprint:    make([]byte, store.FingerprintBytes),
	}).MarshalVT()
	if err != nil {
		return err
	}
	done := n.proposer.ProposeIn(lead, command)
	if done == nil {
		return readindex.ErrNotLeading
	}
	select {
	case <-done:
		if n.proposer.Leading() != lead {
			return readindex.ErrNotLeading
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-n.raftStopped:
		return errStopped
	}
}

// neverRemoved says, of an id that is no member's, that no removal of one is remembered.
// It is false if this node cannot tell.
func (n *Node) neverRemoved(ctx context.Context, id string) bool {
	if n.store.Level() < levelRemovals {
		return false
	}
	// A leader that was deposed may not know of the removal, nor that there was such a member.
	if _, err := n.reads.ConfirmLeadership(ctx); err != nil || n.store.Loading() {
		return false
	}
	return !n.store.HasIdempotencyKey(removalKey(id))
}

// checkQuorum refuses a change after which too few of the voters answer: it could
// not even be committed, as its own configuration counts for that (Raft
// dissertation §4.1), and nothing after it.
func (n *Node) checkQuorum(ctx context.Context, voters []string) *trivetpb.Problem {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	healthy := 0
	var silent []string
	for _, id := range voters {
		wg.Go(func() {
			r := n.askMember(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			if r != nil && r.Failed == "" {
				healthy++
			} else {
				silent = append(silent, id)
			}
		})
	}
	wg.Wait()
	slices.Sort(silent)
	if healthy <= len(voters)/2 {
		return conflict("the change would leave %d voters, only %d healthy, which is not a quorum; start %s first, or add voters", len(voters), healthy, strings.Join(silent, ", "))
	}
	return nil
}

// askMember asks a member about itself; nil if it does not answer.
func (n *Node) askMember(ctx context.Context, id string) *trivetpb.MemberReply {
	if id == n.cfg.ID {
		return n.serveMember(nil)
	}
	reply, err := n.peers.Call(ctx, id, &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Member{Member: &trivetpb.MemberRequest{}}})
	if err != nil {
		return nil
	}
	n.contacts.heard(id, reply.GetMember()) // so that this member can name the others to its clients once it is isolated
	return reply.GetMember()
}

// catchUpPause is how often a member that catches up is asked how far it is.
const catchUpPause = 10 * time.Millisecond

// awaitCaughtUp waits until a member has applied all that is committed, but for
// what came within an election timeout: a voter that is farther behind would
// keep the others from committing (Raft dissertation §4.2.1). It goes by rounds:
// in each the member applies what was committed when the round began, and the
// last one was short. If its folder is not known yet, that is waited for too: it
// asks for it to be written down as it is let in, or once it runs. It answers in
// time for its caller to say so.
func (n *Node) awaitCaughtUp(ctx context.Context, id string, needsIncarnation bool) bool {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)*9/10)
		defer cancel()
	}
	round, target := time.Now(), n.raft.CommitIndex()
	for {
		ask, cancel := context.WithTimeout(ctx, memberTimeout)
		r := n.askMember(ask, id)
		cancel()
		if r != nil && r.Failed == "" && r.Leader == n.cfg.ID && r.AppliedIndex >= target {
			if time.Since(round) <= n.cfg.Timing.Election && (!needsIncarnation || n.hasKnownIncarnation(id)) {
				return true
			}
			round, target = time.Now(), n.raft.CommitIndex()
		}
		select {
		case <-time.After(catchUpPause):
		case <-ctx.Done():
			return false
		case <-n.ctx.Done():
			return false
		}
		if n.proposer.Leading() == nil {
			return false
		}
	}
}

// needsIncarnation says whether a member's folder is known, by the newest applied configuration.
func (n *Node) hasKnownIncarnation(id string) bool {
	conf, _, _ := n.confs.Now()
	s, ok := raftconf.ServerOf(conf, id)
	return !ok || raftconf.IncarnationOf(s) != ""
}

// transferTo is TransferLeadership with its errors as problems: NO_LEADER if
// this node does not lead.
func (n *Node) transferTo(ctx context.Context, to string) *trivetpb.Problem {
	err := n.TransferLeadership(ctx, to)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrNotLeader):
		return &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: err.Error()}
	case errors.Is(err, ErrNotVoter), errors.Is(err, ErrNotCaughtUp):
		return conflict("%v", err)
	}
	if p := n.stopped(); p != nil {
		return p.(*trivetpb.Problem)
	}
	// The other may win yet.
	return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: true, Detail: err.Error()}
}

// awaitLeader waits a moment until this node has heard who leads; "" if it
// has not.
func (n *Node) awaitLeader(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, 2*n.cfg.Timing.Election)
	defer cancel()
	for {
		signal := n.changes()
		if id := n.leaderID(); id != "" || ctx.Err() != nil || n.ctx.Err() != nil {
			return id
		}
		n.awaitChange(ctx, signal)
	}
}

// stillLeads says to look again if a leadership is over.
func (n *Node) stillLeads(lead *groupcommit.Leadership) *trivetpb.Problem {
	if n.proposer.Leading() != lead {
		return &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: readindex.ErrNotLeading.Error()}
	}
	return nil
}

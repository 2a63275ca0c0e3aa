package raftnode

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/datadir"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
)

// bootstrapper determines a new cluster's initial configuration. The initial members must agree on it without
// Raft. The configuration identifies each member's data directory, so members with different configurations
// would count different votes, and could elect two leaders.
//
// docs/design/bootstrap.md has the rules and the proof that no two members bootstrap with different
// configurations.
type bootstrapper struct {
	self, incarnation string   // this member's ID and incarnation
	ids               []string // the IDs of all initial members, sorted
	origin            string

	mu sync.Mutex
	// responses has the latest response of each other initial member, by ID.
	responses map[string]bootstrapResponse
	// proposal maps the ID of each initial member to its incarnation, as far as this member knows. The map is
	// replaced, never modified.
	proposal map[string]string
	// round counts the proposals, from 1. Only responses to calls of the current round count
	// as agreement.
	round uint64
	// adopted is set if another member has bootstrapped with this proposal.
	adopted bool
	// final is set once this member has decided to bootstrap: the proposal never changes again.
	final bool
	// inCluster is set once a peer reports that a committed configuration already lists this member's
	// incarnation.
	inCluster bool
	// cluster is the ID of the running cluster, if inCluster is set.
	cluster string
}

// bootstrapResponse is the response of another initial member.
type bootstrapResponse struct {
	round       uint64 // this member's round when it made the call
	incarnation string // of the responding member
	forming     bool
	proposal    map[string]string
}

func newBootstrapper(self string, s *datadir.Storage) *bootstrapper {
	b := &bootstrapper{origin: s.Cluster, self: self, incarnation: s.Incarnation, ids: slices.Sorted(maps.Keys(s.Peers)), responses: map[string]bootstrapResponse{}}
	b.updateProposal()
	if s.Formed {
		b.proposal, b.final = s.Incarnations, true
	}
	return b
}

// currentRound returns the number of the current proposal. Read it before calling a member, and pass it to
// addResponse with that member's response.
func (b *bootstrapper) currentRound() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.round
}

func (b *bootstrapper) currentProposal() map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.proposal
}

// finalProposal returns the proposal with which this member has bootstrapped. It returns nil if the member has
// not bootstrapped, or has instead found itself in a committed configuration.
func (b *bootstrapper) finalProposal() map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.final {
		return nil
	}
	return b.proposal
}

// addResponse records another initial member's response to a call of the given round.
func (b *bootstrapper) addResponse(id string, round uint64, r *trivetpb.HelloReply) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.final || round < b.responses[id].round:
		return
	case r.Named:
		b.inCluster, b.cluster = true, cmp.Or(r.ClusterId, b.origin)
		return
	case len(r.Folders) == 0 || !raftconf.ValidIncarnation(r.Incarnation):
		return // the response has no proposal, or no valid incarnation
	}
	b.responses[id] = bootstrapResponse{round, r.Incarnation, r.Forming, r.Folders}
	b.updateProposal()
}

// updateProposal derives the proposal from the responses. The caller holds mu.
func (b *bootstrapper) updateProposal() {
	proposal := map[string]string{b.self: b.incarnation}
	b.adopted = false
	for _, id := range b.ids {
		a, ok := b.responses[id]
		if !ok {
			continue
		}
		if !a.forming && a.proposal[b.self] == b.incarnation && a.proposal[id] == a.incarnation {
			proposal, b.adopted = a.proposal, true
			break
		}
		proposal[id] = a.incarnation
	}
	if b.round == 0 || !maps.Equal(proposal, b.proposal) {
		b.proposal = proposal
		b.round++
	}
}

// pending lists the initial members for which this one waits: those that have not responded yet,
// and those that have not agreed to the proposal. If both lists are empty, it can bootstrap.
func (b *bootstrapper) pending() (absent, disagreeing []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pendingLocked()
}

func (b *bootstrapper) pendingLocked() (absent, disagreeing []string) {
	for _, id := range b.ids {
		a, ok := b.responses[id]
		switch {
		case id == b.self:
		case !ok:
			absent = append(absent, id)
		case a.round == b.round && a.incarnation == b.proposal[id] && maps.Equal(a.proposal, b.proposal):
		case a.round == b.round && a.forming && a.incarnation != b.proposal[id] && b.adopted:
			// The peer has lost the data directory that the adopted proposal lists, so it can never agree. Do
			// not wait for it.
		default:
			disagreeing = append(disagreeing, id)
		}
	}
	return absent, disagreeing
}

// decide reports whether this member bootstraps now. If so, its proposal is final.
func (b *bootstrapper) decide() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if absent, disagreeing := b.pendingLocked(); len(absent) > 0 || len(disagreeing) > 0 {
		return false
	}
	b.final = true
	return true
}

func (b *bootstrapper) foundInCluster() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.inCluster
}

// clusterID returns the ID of the cluster that this member bootstraps or has found itself in.
func (b *bootstrapper) clusterID() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.inCluster && !b.final {
		return b.cluster
	}
	return raftconf.BootstrapID(b.origin, b.proposal)
}

// expects reports whether the running cluster with the given ID is the result of the bootstrap in which this
// member is taking part.
func (b *bootstrapper) expects(cluster string) bool {
	if cluster == b.clusterID() {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, a := range b.responses {
		if cluster == raftconf.BootstrapID(b.origin, a.proposal) {
			return true
		}
	}
	return false
}

// forming reports whether this initial member has not bootstrapped yet.
func (n *Node) forming() bool { return !n.formed.Load() }

// respondToForming responds to an initial member that has not bootstrapped yet.
func (n *Node) respondToForming(k raftconf.Known, h *trivetpb.Hello, r *trivetpb.HelloReply) {
	s, listed := raftconf.ServerOf(k.Certain, h.From)
	established := !r.Forming && !n.storage.AwaitsConfiguration.Load() // until then, a quorum may not have bootstrapped
	switch {
	case established && listed && raftconf.IncarnationOf(s) != "" && raftconf.MatchesIncarnation(s, h.Incarnation):
		r.Named = true
	case established && listed:
		r.Code = trivetpb.HelloReply_OTHER_FOLDER
		r.Refused = fmt.Sprintf("member %s %v: remove it and add it again", h.From, errDataDirChanged)
	case established:
		r.Code = trivetpb.HelloReply_NOT_A_MEMBER
		r.Refused = fmt.Sprintf("%s is not a member of the cluster as of log entry %d", h.From, k.Index)
	case r.Forming:
		r.Folders = n.bootstrapper.currentProposal()
	default:
		r.Folders = n.bootstrapper.finalProposal()
	}
}

// absent lists the initial members for which this member is waiting, for status messages. It returns nil after
// the bootstrap.
func (n *Node) absent() []string {
	if !n.forming() {
		return nil
	}
	absent, disagreeing := n.bootstrapper.pending()
	if len(absent) == 0 {
		for _, id := range disagreeing {
			absent = append(absent, id+" (has not confirmed the initial members yet)")
		}
	}
	return absent
}

// initialConfiguration returns the configuration of the initial members with the incarnations on which they
// agreed. incarnations is nil if the members agreed under a version that predates incarnations.
func (n *Node) initialConfiguration(incarnations map[string]string) raft.Configuration {
	var conf raft.Configuration
	for _, id := range n.bootstrapper.ids {
		conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(id), Address: raftconf.ServerAddress(n.storage.Peers[id], incarnations[id], "")})
	}
	return conf
}

// bootstrap writes the initial configuration before raft starts, in two cases: this is the only initial member
// and Config.FindClusters is not set, or it crashed after agreeing with the other initial members but before
// writing the configuration. Otherwise form bootstraps later.
func (n *Node) bootstrap(rc *raft.Config) error {
	s := n.storage
	if s.Joins || !s.AwaitsConfiguration.Load() {
		n.formed.Store(true)
		return nil
	}
	if !s.Formed && (len(s.Peers) > 1 || n.cfg.FindClusters != nil) {
		return nil // Node.form bootstraps once the initial members agree
	}
	if !s.Formed {
		s.Incarnations = n.bootstrapper.currentProposal()
		if err := n.setFormed(s.Incarnations); err != nil {
			return err
		}
	}
	n.formed.Store(true)
	if last, err := n.logs.LastIndex(); err != nil || last != 0 {
		return err
	}
	if metas, err := n.snaps.List(); err != nil || len(metas) > 0 {
		return err
	}
	conf := n.initialConfiguration(s.Incarnations)
	var err error
	if n.stable.Term == 1 {
		// The process ended between raft's two writes, of the term and of the entry.
		// BootstrapCluster would refuse a directory that has a term. Writing the entry here is
		// safe: no member campaigns in term 1, so no vote can be lost.
		err = n.logs.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(conf)})
	} else {
		err = raft.BootstrapCluster(rc, n.logs, n.stable, n.snaps, n.transport, conf)
	}
	if err != nil {
		return fmt.Errorf("initializing the data directory: %w", err)
	}
	return nil
}

// setFormed records the agreed incarnations, and the cluster ID that is derived from them.
func (n *Node) setFormed(incarnations map[string]string) error {
	cluster := n.bootstrapper.clusterID()
	err := n.storage.SetFormed(cluster, incarnations)
	if err == nil {
		n.cluster.Store(&cluster)
	}
	return err
}

// findInterval is how often a member searches for a running cluster while it waits for the other initial
// members.
const findInterval = 2 * time.Second

// formPause is the initial time between rounds of calls to the other initial members. The pause grows to
// maxFormPause while the proposal does not change.
const (
	formPause    = 20 * time.Millisecond
	maxFormPause = 500 * time.Millisecond
)

// form calls the other initial members until all agree, and then bootstraps. It ends without bootstrapping if
// it finds a running cluster.
func (n *Node) form() {
	if n.forming() && len(n.storage.Peers) == 1 {
		// A sole initial member has no peer that could object to a second bootstrap. But if its ID belongs to a
		// running cluster, that cluster's members call this address at least once per heartbeat timeout, so
		// wait for such a call.
		select {
		case <-time.After(2 * n.cfg.Timing.Heartbeat):
		case <-n.ctx.Done():
			return
		}
	}
	pause, round, searched := formPause, uint64(0), time.Now()
	for waited, warned := time.Duration(0), false; n.forming(); waited += pause {
		absent, disagreeing := n.bootstrapper.pending()
		agreed := len(absent)+len(disagreeing) == 0
		if agreed || time.Since(searched) > findInterval {
			if err := n.findRunningCluster(); err != nil {
				n.fail(err)
				return
			}
			searched = time.Now()
		}
		if n.ctx.Err() != nil { // an interrupted search for clusters proves nothing
			return
		}
		if agreed && n.bootstrapper.decide() {
			n.writeInitialConfiguration()
			return
		}
		if n.bootstrapper.foundInCluster() {
			n.joinBootstrapped()
			return
		}
		if waited > 2*time.Second && !warned {
			warned = true
			n.log.Warn("waiting for all initial members before bootstrapping", "not yet here", n.absent())
		}
		if now := n.bootstrapper.currentRound(); now != round {
			pause, round = formPause, now
		} else {
			pause = min(pause*5/4, maxFormPause)
		}
		n.callInitialMembers()
		select {
		case <-time.After(pause):
		case <-n.ctx.Done():
			return
		}
	}
}

// callInitialMembers calls the initial members for which this one waits. Each call needs a new
// connection, because the response is in the handshake.
func (n *Node) callInitialMembers() {
	ctx, cancel := context.WithTimeout(n.ctx, memberTimeout)
	defer cancel()
	absent, disagreeing := n.bootstrapper.pending()
	var calls sync.WaitGroup
	for _, id := range append(absent, disagreeing...) {
		calls.Add(1)
		if !n.spawn(func() {
			defer calls.Done()
			if c, err := n.port.Dial(ctx, peer.StreamRequests, id); err == nil {
				n.port.Release(c)
			}
		}) {
			calls.Done()
		}
	}
	calls.Wait()
}

// writeInitialConfiguration records the agreed incarnations, and then writes the configuration.
func (n *Node) writeInitialConfiguration() {
	incarnations := n.bootstrapper.currentProposal()
	// This must come before the configuration, which lets the member vote: after a crash, a
	// directory that is not in the state "formed" is recreated, and its votes would be lost.
	if err := n.setFormed(incarnations); err != nil {
		n.fail(fmt.Errorf("recording the bootstrap: %w", err))
		return
	}
	done := make(chan error, 1)
	go func() { done <- n.raft.BootstrapCluster(n.initialConfiguration(incarnations)).Error() }() // may never return after a shutdown
	select {
	case err := <-done:
		if err != nil {
			n.fail(fmt.Errorf("writing the initial configuration: %w", err))
			return
		}
	case <-n.ctx.Done():
		return
	}
	n.formed.Store(true)
	n.log.Info("bootstrapped the cluster", "cluster", n.ClusterID())
	n.changed()
}

// joinBootstrapped ends the bootstrap without writing a configuration, because a quorum has already committed
// one that includes this member. The member then gets its log from the leader.
func (n *Node) joinBootstrapped() {
	cluster := n.bootstrapper.clusterID()
	if err := n.storage.SetJoinedCluster(cluster); err != nil {
		n.fail(fmt.Errorf("recording the bootstrap by the other members: %w", err))
		return
	}
	n.cluster.Store(&cluster)
	n.formed.Store(true)
	n.log.Info("the other initial members have bootstrapped the cluster, including this member", "cluster", n.ClusterID())
	n.changed()
}

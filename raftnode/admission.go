package raftnode

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/datadir"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
	"trivet/store"
)

// Peer admission
//
// In the handshake, each side sends its incarnation (raftconf/incarnation.go). The caller also sends its claim:
// the index of the latest configuration it knows that includes it. Two separate decisions follow.
//
// Which callers to accept. A caller is accepted if it is in the receiver's latest or committed configuration,
// or if its claim is newer than that committed configuration. A lagging member thus accepts members that joined
// later, which it may need in order to catch up. Any other caller is refused, and is told the index of the
// committed configuration that lacks it. If the caller's claim is older than that, it has been removed and
// stops; otherwise it retries. Once accepted, its requests are served regardless of the receiver's
// configuration (Raft dissertation §4.1), because a candidate or leader counts by its own.
//
// Whose responses to count. A caller counts votes and acknowledgments by the latest configuration in its log,
// so it talks only to the incarnations listed there. Responses from a listed incarnation are valid for that
// configuration even if it has since been removed. Responses from its replacement are not: the replacement
// remembers no earlier votes or entries, so it could help a stale member win an election, or commit entries
// that the others never see. The replacement may still call this member.
//
// Both decisions are repeated whenever a configuration is added or truncated. Connections that are no longer
// allowed are closed before raft uses the new configuration (reconfigured).
//
// A removed member cannot disrupt the cluster: peers that know of the removal refuse it, and pre-vote keeps it
// from raising their terms until it learns of it.

// ErrRemoved is wrapped by the error of a member that stopped because it was removed from its
// cluster.
var ErrRemoved = errors.New("was removed from the cluster")

// ErrFoundCluster is wrapped by the error of an initial member that found a running cluster instead
// of bootstrapping. Its data directory holds no data yet; after Close, it can be reopened with
// Config.Join.
var ErrFoundCluster = errors.New("found a running cluster")

// foundCluster wraps an error so that it matches ErrFoundCluster, without changing its text.
type foundCluster struct{ error }

func (e foundCluster) Unwrap() []error { return []error{e.error, ErrFoundCluster} }

// errDataDirRejected is wrapped by the error of a member that stopped because the cluster knows its ID under
// another incarnation, or because its log has diverged (checkSelfElection).
var errDataDirRejected = errors.New("the cluster rejected this data directory")

// errDataDirChanged describes a member whose incarnation differs from its configured one.
var errDataDirChanged = errors.New("returned with a different data directory")

// errOtherCluster is wrapped by the error of an initial member that stopped because its peers belong to another
// cluster.
var errOtherCluster = errors.New("the initial members belong to another cluster")

// errIncarnationMismatch fails a call to a peer whose incarnation differs from the one in this member's
// configuration.
var errIncarnationMismatch = errors.New("its data directory differs from the one in this member's configuration")

// errIncarnationTooNew fails a call to a peer that joined after this member's configuration, if that
// configuration records no incarnation for it (raftconf/incarnation.go).
var errIncarnationTooNew = errors.New("its data directory is newer than this member's configuration")

// errPaused ends the calls of a member that refuses its peers.
var errPaused = errors.New("this member is paused")

// refusesPeers reports whether the member may have no peer connections other than probes: it is paused
// (accusations.go), or has found a successor (successor.go).
func (n *Node) refusesPeers() bool { return n.accusations.paused.Load() || n.successor.deciding() }

// IsPermanent reports whether an error from Open or Node.Err is permanent, so that a restart cannot
// help: the member was removed, or its data directory is unknown to the cluster, an older copy, or
// another member's, or a recovery has replaced its cluster. Other errors, such as a full disk, may be temporary.
func IsPermanent(err error) bool {
	foreign := (*datadir.ForeignError)(nil)
	return errors.Is(err, ErrRemoved) || errors.Is(err, errRolledBack) || errors.Is(err, errDataDirRejected) || errors.Is(err, errClusterReplaced) ||
		errors.As(err, &foreign)
}

// peerAdmission implements peer.Members for a Node.
type peerAdmission struct{ *Node }

var _ peer.Members = peerAdmission{}

// Introduce fills in this member's identity, and returns the handler for the peer's response.
func (n peerAdmission) Introduce(id string, h *trivetpb.Hello) (handleHelloReply func(*trivetpb.HelloReply) error) {
	h.Incarnation, h.JoinedAt = n.storage.Incarnation, n.storage.JoinedAt
	h.ConfigIndex = n.confs.Claim()
	h.Address, h.Forming = n.cfg.AdvertisePeer, n.forming()
	h.ClusterId = cmp.Or(n.ClusterID(), n.storage.Cluster)
	h.Level, h.Seen, h.Terms = n.store.KnownLevel(), n.progressRecord.seen(id), n.progressRecord.terms()
	h.Introductions, h.Starts = n.progressRecord.introductions(), n.progressRecord.starts
	round := n.bootstrapper.currentRound()
	return func(r *trivetpb.HelloReply) error { return n.handleHelloReply(id, round, r) }
}

// refuseOtherCluster reports whether a caller belongs to another cluster, and if so records the refusal in r.
// It implements peer.Port.OtherCluster.
func (n *Node) refuseOtherCluster(h *trivetpb.Hello, r *trivetpb.HelloReply) bool {
	// A caller that has bootstrapped proves that a cluster is already running, possibly a duplicate
	// (splitbrain.go). But while this member is forming, calls from the other initial members are left to the
	// bootstrapper.
	if !h.Forming && (!n.forming() || n.storage.Peers[h.From] == "") {
		n.observeCluster(h.ClusterId, h.From, h.Address)
	}
	same := n.sameCluster(h)
	if r.ClusterId = n.ClusterID(); !same {
		peer.RefuseCluster(h, r, n.cfg.ID, cmp.Or(r.ClusterId, n.storage.Cluster))
		r.Successor = n.succeeds(h.ClusterId)
	}
	return !same
}

// Admit decides whether to accept a caller, and records any refusal in r.
func (n peerAdmission) Admit(h *trivetpb.Hello, r *trivetpb.HelloReply) {
	k := n.confs.Known()
	r.ConfigIndex, r.Admitted = k.Index, k.Index > 0
	r.Incarnation, r.JoinedAt = n.storage.Incarnation, n.storage.JoinedAt
	r.Forming, r.Starting = n.forming(), n.successor.starting()
	if n.refuseOtherCluster(h, r) { // this member may have bootstrapped since the port checked
		return
	}
	if h.Level < store.MinLevel {
		r.Refused = fmt.Sprintf("member %s supports only feature level %d, and member %s needs %d: upgrade it to release 0.11 or later", h.From, h.Level, n.cfg.ID, store.MinLevel)
		return
	}
	isWitness := k.Witnesses(h.From, h.Incarnation, h.ConfigIndex)
	r.Seen, r.Progress = n.progressRecord.seen(h.From), n.progress()
	r.Starts, r.Terms = n.progressRecord.starts, n.progressRecord.terms()
	if err := n.checkProgress(h.From, h.Incarnation, h.Starts, evidence(isWitness, h.Seen)); err != nil {
		r.Refused = err.Error()
		return
	}
	known, listed := raftconf.ServerOf(k.Newest, h.From)
	if at := n.storage.Peers[h.From]; r.Forming && at != "" {
		known, listed = raft.Server{Address: raft.ServerAddress(at)}, true
	}
	switch {
	case r.Forming && !listed, !r.Forming && !k.Admits(h.From, h.Incarnation, h.ConfigIndex) && !h.Forming:
		r.Code = trivetpb.HelloReply_NOT_A_MEMBER
		r.Refused = fmt.Sprintf("%s is not a member of the cluster as of log entry %d", h.From, k.Index)
		if raftconf.HasServer(k.Certain, h.From) {
			r.Refused = fmt.Sprintf("member %s has a different data directory as of log entry %d", h.From, k.Index)
		}
	case !r.Admitted && h.ConfigIndex < n.storage.JoinedAt && n.storage.Peers[h.From] == "":
		r.Refused = fmt.Sprintf("%s was not a member of the cluster when %s joined it", h.From, n.cfg.ID)
	case h.Forming:
		n.respondToForming(k, h, r)
	case isWitness:
		if err := n.checkHistory(k, h); err != nil {
			r.Refused = err.Error()
		}
	}
	if why := n.pauseReason(); why != "" && r.Refused == "" {
		r.Refused = fmt.Sprintf("member %s is paused: %s", n.cfg.ID, why)
	}
	if n.successor.deciding() && r.Refused == "" {
		r.Refused = fmt.Sprintf("member %s is checking whether its cluster has been replaced", n.cfg.ID)
	}
	if r.Refused == "" && listed && raftconf.MatchesIncarnation(known, h.Incarnation) && raftconf.PeerOf(known) != h.Address && raftconf.IsAddress(h.Address) {
		if err := n.checkMove(h); err != nil {
			r.Refused = err.Error()
		} else {
			n.port.Moved(h.From, h.Address)
		}
	}
}

// evidence returns the progress that a peer has seen of this member, or nil if the peer does not count as a
// witness (raftconf.Known.Witnesses).
func evidence(isWitness bool, seen *trivetpb.Progress) *trivetpb.Progress {
	if !isWitness {
		return nil
	}
	return seen
}

// reportedRemoval returns an error if a response says that this member was removed.
func (n *Node) reportedRemoval(r *trivetpb.HelloReply) error {
	if r.Code != trivetpb.HelloReply_NOT_A_MEMBER || r.ConfigIndex <= n.confs.Claim() {
		return nil
	}
	return fmt.Errorf("member %s %w at log entry %d or before", n.cfg.ID, ErrRemoved, r.ConfigIndex)
}

// handleHelloReply processes the handshake response of a member that was called in the given bootstrap round.
// An error closes the connection.
func (n *Node) handleHelloReply(id string, round uint64, r *trivetpb.HelloReply) error {
	k := n.confs.Known()
	isWitness := k.Witnesses(id, r.Incarnation, r.ConfigIndex)
	if err := n.checkProgress(id, r.Incarnation, r.Starts, evidence(isWitness, r.Seen)); err != nil {
		return err
	}
	fail := n.fail
	if n.forming() {
		fail = func(err error) { n.fail(foundCluster{err}) }
	}
	switch removal := n.reportedRemoval(r); {
	case removal != nil && n.isCopy(id, r.Incarnation, r.Starts):
		n.dispute()
	case removal != nil:
		fail(removal)
	case r.Code == trivetpb.HelloReply_NOT_A_MEMBER && n.forming() && !r.Forming:
		// This is not reported as a removal, because a recovered cluster's configuration has index 1, like the
		// initial one.
		fail(fmt.Errorf("%w: member %s belongs to cluster %s, which does not include %s; start with --join", errOtherCluster, id, r.ClusterId, n.cfg.ID))
	case r.Code == trivetpb.HelloReply_OTHER_CLUSTER && n.forming():
		// A peer in another cluster stops only a member that has not bootstrapped. For a bootstrapped member,
		// the address may merely have been reused: its real peers may have moved, and can still call it.
		fail(fmt.Errorf("%w: %s", errOtherCluster, r.Refused))
	case r.Code == trivetpb.HelloReply_OTHER_CLUSTER:
		address, _ := n.peerAddress(id) // empty if the member has just been removed
		n.checkSuccessor(id, r)
		n.observeCluster(r.ClusterId, id, address)
	case r.Code == trivetpb.HelloReply_OTHER_FOLDER:
		fail(fmt.Errorf("%w: %s", errDataDirRejected, r.Refused))
	case r.Refused != "":
	case n.refusesPeers():
		return errPaused
	case n.forming():
		n.bootstrapper.addResponse(id, round, r)
	default:
		s, listed := raftconf.ServerOf(k.Newest, id)
		switch {
		case !k.Counts(id, r.Incarnation):
			return errIncarnationMismatch
		case listed && raftconf.IncarnationOf(s) == "" && r.JoinedAt > max(k.Index, 1):
			return fmt.Errorf("%w: it joined at entry %d, and the configuration is from entry %d", errIncarnationTooNew, r.JoinedAt, k.Index)
		}
		n.progressRecord.observe(id, r.Progress)
	}
	return nil
}

package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/raftconf"
	"trivet/raftnode/internal/raftstore"
	"trivet/raftnode/internal/wal"
	"trivet/store"
	"trivet/trivetpb"
)

// Recovery describes the effect of Recover on a data directory.
type Recovery struct {
	ID string
	// Cluster and NewCluster are the cluster IDs before and after. The new cluster rejects members of
	// the old one.
	Cluster, NewCluster string
	// LastIndex and LastTerm identify the last log entry; the whole log is treated as committed. The
	// best survivor has the greatest LastTerm, then LastIndex.
	LastIndex, LastTerm uint64
	Revision, Keys      uint64
	Before              []ConfiguredMember
	After               []Peer
	// Lost names a missing or corrupt log file that prevents the member from starting, or is empty. Any
	// entries after LastIndex in that file are lost.
	Lost string
}

// Recover turns a stopped member's data directory into that of a voter in a new cluster, after
// permanent loss of quorum. Uncommitted entries may become committed, and entries that only the
// lost members had are gone. When the new cluster elects its first leader, its revision and fencing
// tokens jump beyond any that the old one issued.
//
// confirm is called before anything is changed, and its error aborts the recovery. After a crash,
// Recover must be run again before the member can start.
//
// To recover several survivors, run Recover on each with the same peers. They get the same
// NewCluster only if their logs are identical; otherwise, wipe the one that is behind and join it
// to the other.
func Recover(dir string, peers []Peer, log *slog.Logger, confirm func(Recovery) error) (Recovery, error) {
	if err := checkPeers(peers); err != nil {
		return Recovery{}, err
	}
	d, err := openDataDir(dir)
	if err != nil {
		return Recovery{}, err
	}
	defer d.close()
	id, err := d.identity()
	switch {
	case err != nil:
		return Recovery{}, err
	case id == nil:
		return Recovery{}, fmt.Errorf("data directory %s is not initialized", dir)
	case id.State != stateReady && id.State != stateRecovering:
		return Recovery{}, fmt.Errorf("data directory %s belongs to member %s, which has never participated in cluster %s", dir, id.ID, id.Cluster)
	case !slices.ContainsFunc(peers, func(p Peer) bool { return p.ID == id.ID }):
		return Recovery{}, fmt.Errorf("data directory %s belongs to member %s, which is not in the list", dir, id.ID)
	}
	// Two recoveries of the same copy must not yield the same cluster ID. Several survivors cannot
	// share a random value, because each computes the ID by itself.
	if id.RecoverySalt = cmp.Or(id.RecoverySalt, newIncarnation()); len(peers) > 1 {
		id.RecoverySalt = ""
	}
	c := Config{ID: id.ID, DataDir: dir, Logger: log, DiskTimeout: time.Minute}
	plan, err := recoverStores(d, c, id, peers, confirm)
	if err != nil || plan.Lost == "" {
		return plan, err
	}
	// The loss is accepted, so the log can be opened for writing now.
	_, err = recoverStores(d, c, id, peers, func(Recovery) error { return nil })
	return plan, err
}

// recoverStores is Recover for a folder that is checked. If a file of the log is lost, it ends once that is confirmed and accepted.
func recoverStores(d *dataDir, c Config, id *identity, peers []Peer, confirm func(Recovery) error) (Recovery, error) {
	log := c.Logger
	s, err := openStores(d, &c, id, false, wal.OpenToRecover, newRaftLog(log, new(atomic.Bool)))
	if err != nil {
		return Recovery{}, err
	}
	defer s.close()
	r := &recovery{log: log, store: store.New(), storage: s, from: store.Lineage{Cluster: id.Cluster, Ancestors: id.RecoveredFrom}}
	var plan Recovery
	if err = r.open(&c); err == nil {
		plan, err = r.plan(id, peers)
	}
	segments, _ := s.log.(*wal.Log)
	if segments != nil && segments.Lost() != nil {
		plan.Lost = segments.Lost().Error()
		if err != nil {
			return plan, fmt.Errorf("%s: put the file back, or restore a backup; without it: %w", plan.Lost, err)
		}
	}
	if err == nil {
		err = confirm(plan)
	}
	if err != nil {
		return plan, err
	}
	// From here on the folder is no member of the old cluster, and not yet one of
	// the new.
	id.State = stateRecovering
	if err := d.setIdentity(id); err != nil {
		return plan, err
	}
	if plan.Lost != "" {
		return plan, segments.AcceptLoss()
	}
	if err := r.recover(id, peers); err != nil {
		return plan, err
	}
	// Callers of the old cluster learn by it that they are to go on with this one.
	id.RecoveredFrom = append(id.RecoveredFrom, id.Cluster)
	id.State, id.Cluster, id.JoinedAt = stateReady, plan.NewCluster, 1
	id.Peers, id.BecomesVoter, id.RecoverySalt = addresses(peers), false, ""
	return plan, d.setIdentity(id)
}

// recovery is the work on one data folder.
type recovery struct {
	log     *slog.Logger
	storage *storage
	store   *store.Store
	config  *raft.Config
	logs    *raftstore.Log
	stable  *raftstore.Stable
	snaps   *snapshotStore
	last    uint64
	term    uint64
	before  raft.Configuration
	// stale says that the log behind the snapshot is of another history (leaveOutStaleLog).
	stale bool
	// from is the cluster that is being left.
	from   store.Lineage
	failed error // the first failure below raft, which drops it
}

// open puts the guards around the stores and makes the checks of a start.
func (r *recovery) open(c *Config) error {
	s := r.storage
	r.config = raft.DefaultConfig()
	r.config.LocalID = raft.ServerID(c.ID)
	r.config.Logger = newRaftLog(r.log, new(atomic.Bool))
	fail := func(err error) { r.failed = cmp.Or(r.failed, err) }
	r.logs = raftstore.NewLog(s.log, s.logWhere, c.DiskTimeout, fail, nil)
	r.logs.Configured = func(l *raft.Log) {
		if l.Index > r.last { // after the snapshot, which a crash may have left beside the entries that it replaces
			r.before = raft.DecodeConfiguration(l.Data)
		}
	}
	var err error
	if r.stable, err = raftstore.NewStable(s.stable, s.where, fail); err != nil {
		return err
	}
	if err := r.stable.Claim(c.ID, false); err != nil {
		return err
	}
	r.snaps = &snapshotStore{SnapshotStore: s.snapshots, where: s.snapWhere, taken: r.logs.Snapshot}
	metas, err := r.snaps.List()
	if err != nil {
		return err
	}
	if len(metas) > 0 {
		r.before, r.last, r.term = metas[0].Configuration, metas[0].Index, metas[0].Term
	}
	if err := adoptSnapshot(r.snaps, r.stable); err != nil {
		return err
	}
	if _, err := checkLog(s, r.logs, r.snaps); err != nil || len(metas) == 0 {
		return err
	}
	return r.leaveOutStaleLog(metas[0])
}

// leaveOutStaleLog looks whether the entries behind a snapshot are a deposed leader's. They stay in the log until the next leader sends an entry
// (raftstore/snapshot.go). Terms never fall, so if they are of an earlier term than the snapshot, they were never committed. And raft would
// take a snapshot that ends with them for the older one.
//
// Stale entries of a later term are not recognised. They are replayed without those that led to them; none of them was acknowledged.
func (r *recovery) leaveOutStaleLog(snapshot *raft.SnapshotMeta) error {
	next, err := r.logs.TermOf(snapshot.Index + 1)
	if r.stale = next != 0 && next < snapshot.Term; r.stale {
		r.before = snapshot.Configuration
	}
	return err
}

// plan replays everything, and says what is there.
func (r *recovery) plan(id *identity, peers []Peer) (Recovery, error) {
	if err := r.replay(); err != nil {
		return Recovery{}, err
	}
	stats := r.store.Stats()
	p := Recovery{
		ID: id.ID, Cluster: id.Cluster, LastIndex: r.last, LastTerm: r.term,
		Revision: stats.Revision, Keys: stats.Keys, After: peers,
	}
	for _, s := range r.before.Servers {
		p.Before = append(p.Before, ConfiguredMember{ID: string(s.ID), Peer: raftconf.PeerOf(s), Voter: s.Suffrage == raft.Voter})
	}
	salt := fmt.Sprintf("trivet recovered cluster 2\n%d %d %x %s\n", r.term, r.last, stats.Hash, id.RecoverySalt)
	p.NewCluster = deriveID(id.Cluster, salt, addresses(peers))
	return p, nil
}

// replay builds the state from the snapshot and the log.
func (r *recovery) replay() error {
	metas, err := r.snaps.List()
	if err != nil {
		return err
	}
	if len(metas) > 0 {
		_, source, err := r.snaps.Open(metas[0].ID)
		if err != nil {
			return err
		}
		if err := (*recoveryFSM)(r).Restore(source); err != nil {
			return err
		}
	}
	last, err := r.logs.LastIndex()
	if err != nil {
		return err
	}
	for i := r.last + 1; i <= last && !r.stale; i++ {
		var l raft.Log
		if err := r.logs.GetLog(i, &l); err != nil {
			return err
		}
		r.last, r.term = l.Index, l.Term
		if l.Type == raft.LogCommand {
			(*recoveryFSM)(r).Apply(&l)
		}
	}
	r.store.Advance(r.last)
	r.store.Detach(r.from)
	return r.failed
}

// recover has raft write the state, as it is now, as a snapshot with the new
// configuration, and empty the log.
func (r *recovery) recover(id *identity, peers []Peer) error {
	if r.stale {
		last, err := r.logs.LastIndex()
		if err == nil {
			err = r.logs.DeleteRange(r.last+1, last)
		}
		if err != nil {
			return err
		}
	}
	conf := recovered(r.before, id, peers)
	r.store = store.New() // raft replays it once more
	_, transport := raft.NewInmemTransport("")
	defer transport.Close()
	err := raft.RecoverCluster(r.config, (*recoveryFSM)(r), r.logs, r.stable, r.snaps, transport, conf)
	if err = cmp.Or(r.failed, err); err != nil {
		return err
	}
	metas, err := r.snaps.List()
	if err == nil && (len(metas) == 0 || !r.snaps.isNewest(metas[0].ID)) {
		err = fmt.Errorf("the recovered snapshot is not the newest in %s: recover from another member, or restore a backup", r.snaps.where)
	}
	return err
}

// recovered is the new configuration. It has the folders that the old one had, so
// that all survivors come to the same: if that had none (raftconf/folder.go), each has its
// own written down later, once the level allows it. A survivor with another folder
// than it had holds nothing, and is no survivor; alone, it is who it is.
//
// It has no public keys: each member has its own written down again. So a cluster whose
// certificates are lost can be recovered with new ones.
func recovered(before raft.Configuration, id *identity, peers []Peer) raft.Configuration {
	var conf raft.Configuration
	folders := raftconf.FoldersOf(before)
	for _, p := range peers {
		folder := folders[p.ID]
		if folder != "" && p.ID == id.ID {
			folder = id.Incarnation
		}
		conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(p.ID), Address: raftconf.ServerAddress(p.Addr, folder, "")})
	}
	return conf
}

// recoveryFSM is the state machine that raft replays the log into.
type recoveryFSM recovery

func (f *recoveryFSM) Apply(l *raft.Log) any {
	var d trivetpb.Decoder // as in fsm.apply: it takes what UnmarshalVT refuses as too deep
	e, err := d.Entry(l.Data)
	if err == nil {
		_, err = f.store.Apply(l.Index, e)
	}
	if err != nil && f.failed == nil {
		f.failed = fmt.Errorf("log entry %d cannot be applied by this version: %w", l.Index, err)
	}
	return nil
}

func (f *recoveryFSM) Restore(source io.ReadCloser) error {
	defer source.Close()
	err := f.store.Restore(source)
	if err == nil && f.snaps.openedAt(f.store.Index()) == nil {
		err = errors.New("its index does not match its meta.json")
	}
	if err != nil {
		f.failed = cmp.Or(f.failed, fmt.Errorf("latest snapshot in %s: %w", f.snaps.where, err))
	}
	return err
}

// Snapshot is where a failed replay ends: nothing has been written yet.
func (f *recoveryFSM) Snapshot() (raft.FSMSnapshot, error) {
	if f.failed != nil {
		return nil, f.failed
	}
	// Entries that are no commands do not get here; a snapshot ends after them.
	f.store.Advance(f.last)
	f.store.Detach(f.from)
	view, err := f.store.View(0)
	if err != nil {
		return nil, err
	}
	return fsmSnapshot{view: view, write: func(sink raft.SnapshotSink) error { return view.WriteSnapshot(sink) }}, nil
}

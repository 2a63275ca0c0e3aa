package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/datadir"
	"trivet/raftnode/internal/raftconf"
	"trivet/raftnode/internal/raftstore"
	"trivet/raftnode/internal/snapshotdir"
	"trivet/raftnode/internal/wal"
	"trivet/store"
)

// Result describes the effect of Run on a data directory.
type Result struct {
	ID string
	// Cluster and NewCluster are the cluster IDs before and after. The new cluster rejects members of
	// the old one.
	Cluster, NewCluster string
	// LastIndex and LastTerm identify the last log entry that is kept, and treated as committed. The
	// best survivor has the greatest LastTerm, then LastIndex.
	LastIndex, LastTerm uint64
	Revision, Keys      uint64
	Before              []Member
	After               []Member
	// Lost names a missing or corrupt log file that prevents the member from starting, or is empty. Any
	// entries after LastIndex in that file are lost.
	Lost string
	// Discarded is nil unless Options.StopBefore leaves out entries.
	Discarded *Discarded
}

// Member is a member of the old or the new cluster.
type Member struct {
	ID, Addr string
	// Replica is never set for a member of the new cluster.
	Replica bool
}

// addresses maps the members' IDs to their addresses.
func addresses(members []Member) map[string]string {
	byID := make(map[string]string, len(members))
	for _, m := range members {
		byID[m.ID] = m.Addr
	}
	return byID
}

// ErrNothingToRecover matches the errors of Run and ReadState for a directory that has never had a cluster's data.
var ErrNothingToRecover = errors.New("the data directory has nothing to recover")

// emptyDirError is an ErrNothingToRecover with a message of its own.
type emptyDirError struct{ error }

func (emptyDirError) Is(target error) bool { return target == ErrNothingToRecover }

// Options control how a stopped member's log is replayed. The zero value replays all of it.
type Options struct {
	// StopBefore is the index of the first entry to leave out, with all later ones; 0 for none. It must be
	// after the member's snapshot, and the log must have the entry before it.
	StopBefore uint64
	// MemoryBytes is the process's memory limit, as in raftnode.Sizing; 0 for none.
	MemoryBytes uint64
	// Logger may be nil.
	Logger *slog.Logger

	// OnEntry, which only tests set, is called before each entry is applied.
	OnEntry func(*store.Store, *trivetpb.Entry)
}

// Run recovers a data directory into a new cluster whose voters are peers, which the caller has validated. It
// calls confirm before it changes anything, and an error from confirm aborts it.
func Run(dir string, peers []Member, o Options, confirm func(Result) error) (Result, error) {
	d, err := datadir.Lock(dir)
	if err != nil {
		return Result{}, err
	}
	defer d.Close()
	id, err := survivorIdentity(d, datadir.StateReady, datadir.StateRecovering)
	if err != nil {
		return Result{}, err
	}
	if !slices.ContainsFunc(peers, func(p Member) bool { return p.ID == id.ID }) {
		return Result{}, fmt.Errorf("data directory %s belongs to member %s, which is not in the list", dir, id.ID)
	}
	// Two recoveries of the same copy must not yield the same cluster ID, so a sole survivor adds a random
	// salt. Several survivors use none, because each must compute the same ID independently.
	if id.RecoverySalt = cmp.Or(id.RecoverySalt, datadir.NewIncarnation()); len(peers) > 1 {
		id.RecoverySalt = ""
	}
	plan, err := recoverStores(d, o, id, peers, confirm)
	if err != nil || plan.Lost == "" {
		return plan, err
	}
	// The loss was accepted, so the log can now be opened for writing.
	_, err = recoverStores(d, o, id, peers, func(Result) error { return nil })
	return plan, err
}

// ReadState returns the state that Run would keep, and describes it. The member must be stopped, and
// stays in its cluster. The result has no NewCluster or After.
func ReadState(dir string, o Options) (*store.Store, Result, error) {
	d, err := datadir.Lock(dir)
	if err != nil {
		return nil, Result{}, err
	}
	defer d.Close()
	id, err := survivorIdentity(d, datadir.StateReady, datadir.StateRecovering, datadir.StateJoined) // a joined member has data if it elected itself (raftnode/fork.go)
	if err != nil {
		return nil, Result{}, err
	}
	r, found, err := openRecovery(d, o, id)
	if err != nil {
		return nil, found, err
	}
	defer r.storage.Close()
	return r.store, found, nil
}

// survivorIdentity returns the identity of a data directory that is in one of the given states.
func survivorIdentity(d *datadir.Dir, states ...string) (*datadir.Identity, error) {
	id, err := d.Identity()
	switch {
	case err != nil:
		return nil, err
	case id == nil:
		if err := d.CheckEmpty(); err != nil {
			return nil, err
		}
		return nil, emptyDirError{fmt.Errorf("data directory %s is not initialized", d.Path())}
	case !slices.Contains(states, id.State):
		return nil, emptyDirError{fmt.Errorf("data directory %s belongs to member %s, which has never participated in cluster %s", d.Path(), id.ID, id.Cluster)}
	}
	return id, nil
}

// openRecovery opens the stores and replays them. Unless it fails, the caller must close the storage.
func openRecovery(d *datadir.Dir, o Options, id *datadir.Identity) (*recovery, Result, error) {
	s, err := d.OpenToRecover(id, cmp.Or(o.Logger, slog.New(slog.DiscardHandler)))
	if err != nil {
		return nil, Result{}, err
	}
	r := &recovery{options: o, store: newOfflineStore(d.Path(), o.MemoryBytes), storage: s}
	var found Result
	if err = r.open(id.ID); err == nil {
		found, err = r.plan(id)
	}
	if segments, ok := s.Log.(*wal.Log); ok && segments.Lost() != nil {
		found.Lost = segments.Lost().Error()
		if err != nil {
			err = fmt.Errorf("%s: put the file back, or restore a backup; without it: %w", found.Lost, err)
		}
	}
	if err != nil {
		s.Close()
		return nil, found, err
	}
	return r, found, nil
}

// recoverStores recovers a directory whose identity has been checked. If a log file is lost, it only confirms
// and accepts that loss, and must be called again.
func recoverStores(d *datadir.Dir, o Options, id *datadir.Identity, peers []Member, confirm func(Result) error) (Result, error) {
	r, plan, err := openRecovery(d, o, id)
	if err != nil {
		return plan, err
	}
	defer r.storage.Close()
	r.store.Detach(store.Lineage{Cluster: id.Cluster, Ancestors: id.RecoveredFrom})
	salt := fmt.Sprintf("trivet recovered cluster 2\n%d %d %x %s\n", r.term, r.last, r.store.Stats().Hash, id.RecoverySalt)
	plan.NewCluster, plan.After = raftconf.DeriveID(id.Cluster, salt, addresses(peers)), peers
	// Write the state once as a dry run, because a member whose recovery has begun cannot start until the
	// recovery succeeds.
	if err := r.writeState(io.Discard); err != nil {
		return plan, fmt.Errorf("%w; nothing was changed: stop before an earlier entry, or use trivet recover export", err)
	}
	if err := confirm(plan); err != nil {
		return plan, err
	}
	// From here on, the directory has left the old cluster, and is not yet part of the new one.
	id.State = datadir.StateRecovering
	if err := d.SetIdentity(id); err != nil {
		return plan, err
	}
	if plan.Lost != "" {
		return plan, r.storage.Log.(*wal.Log).AcceptLoss()
	}
	if err := r.recover(id, peers); err != nil {
		return plan, err
	}
	// RecoveredFrom tells clients of the old cluster to continue with the new one.
	id.RecoveredFrom = append(id.RecoveredFrom, id.Cluster)
	id.State, id.Cluster, id.JoinedAt = datadir.StateReady, plan.NewCluster, 1
	id.Peers, id.BecomesVoter, id.RecoverySalt = addresses(peers), false, ""
	return plan, d.SetIdentity(id)
}

// diskTimeout is the maximum duration of a write to the log.
const diskTimeout = time.Minute

// recovery holds the state of one data directory's recovery.
type recovery struct {
	options Options
	storage *datadir.Storage
	store   *store.Store
	logs    *raftstore.Log
	stable  *raftstore.Stable
	snaps   *snapshotdir.Store
	last    uint64
	term    uint64
	before  raft.Configuration
	// stale is set if the entries after the snapshot are from a deposed leader (detectStaleLog).
	stale  bool
	failed error // the first failure of the log or the stable store
}

// open wraps the stores, and verifies them as a normal start would.
func (r *recovery) open(id string) error {
	s := r.storage
	fail := func(err error) { r.failed = cmp.Or(r.failed, err) }
	r.logs = raftstore.NewLog(s.Log, s.LogWhere, diskTimeout, fail, nil)
	r.logs.Configured = func(l *raft.Log) {
		// Skip configurations that the snapshot covers: a crash may have left the entries that it replaces in
		// the log.
		if stop := r.options.StopBefore; l.Index > r.last && (stop == 0 || l.Index < stop) {
			r.before = raft.DecodeConfiguration(l.Data)
		}
	}
	var err error
	if r.stable, err = raftstore.NewStable(s.Stable, s.StableWhere, fail); err != nil {
		return err
	}
	if err := r.stable.Claim(id, false); err != nil {
		return err
	}
	r.snaps = &snapshotdir.Store{SnapshotStore: s.Snapshots, Where: s.SnapWhere, Context: context.Background(), Taken: r.logs.Snapshot}
	metas, err := r.snaps.List()
	if err != nil {
		return err
	}
	if len(metas) > 0 {
		r.before, r.last, r.term = metas[0].Configuration, metas[0].Index, metas[0].Term
	}
	if err := r.snaps.AdoptNewest(r.stable); err != nil {
		return err
	}
	if _, err := s.CheckLog(r.logs, r.snaps); err != nil || len(metas) == 0 {
		return err
	}
	return r.detectStaleLog(metas[0])
}

// detectStaleLog checks whether the entries after a snapshot are from a deposed leader. Such entries stay in
// the log until the next leader sends one (raftstore/snapshot.go). Terms never decrease along a log, so entries
// with a lower term than the snapshot's were never committed. Replaying them would also give the recovered
// snapshot a lower term, which would make it sort before the old one.
//
// Stale entries with a higher term are not detected, and are replayed without their predecessors. None of them
// was acknowledged.
func (r *recovery) detectStaleLog(snapshot *raft.SnapshotMeta) error {
	next, err := r.logs.TermOf(snapshot.Index + 1)
	if r.stale = next != 0 && next < snapshot.Term; r.stale {
		r.before = snapshot.Configuration
	}
	return err
}

// plan replays the snapshot and the log, and describes the resulting state.
func (r *recovery) plan(id *datadir.Identity) (Result, error) {
	if err := r.replay(); err != nil {
		return Result{}, err
	}
	discarded, err := r.discarded()
	if err != nil {
		return Result{}, err
	}
	stats := r.store.Stats()
	p := Result{
		ID: id.ID, Cluster: id.Cluster, LastIndex: r.last, LastTerm: r.term,
		Revision: stats.Revision, Keys: stats.Keys, Discarded: discarded,
	}
	for _, s := range r.before.Servers {
		p.Before = append(p.Before, Member{ID: string(s.ID), Addr: raftconf.PeerOf(s), Replica: s.Suffrage != raft.Voter})
	}
	return p, nil
}

func (r *recovery) writeState(w io.Writer) error {
	view, err := r.store.View(0)
	if err != nil {
		return err
	}
	defer view.Close()
	return r.store.WriteVerified(w, view.WriteSnapshot)
}

// recover replaces the log by a snapshot with the new configuration. It writes what raft.RecoverCluster would,
// which is not used because it builds the state again, from the whole log.
func (r *recovery) recover(id *datadir.Identity, peers []Member) error {
	if err := r.deleteLogFrom(r.last + 1); err != nil {
		return err
	}
	const configurationIndex = 1
	sink, err := r.snaps.Create(raft.SnapshotVersionMax, r.last, r.term, recoveredConfiguration(r.before, id, peers), configurationIndex, nil)
	if err != nil {
		return err
	}
	if err := r.writeState(sink); err != nil {
		_ = sink.Cancel() // leftover files are removed at the next start
		return err
	}
	if err := cmp.Or(sink.Close(), r.failed); err != nil {
		return err
	}
	metas, err := r.snaps.List()
	if err == nil && (len(metas) == 0 || metas[0].ID != r.snaps.Newest().ID) {
		err = fmt.Errorf("the recovered snapshot is not the newest in %s: recover from another member, or restore a backup", r.snaps.Where)
	}
	if err != nil {
		return err
	}
	return r.deleteLogFrom(1)
}

// deleteLogFrom deletes the entries from an index on, if there are any.
func (r *recovery) deleteLogFrom(index uint64) error {
	first, err := r.logs.FirstIndex()
	if err != nil {
		return err
	}
	last, err := r.logs.LastIndex()
	if err != nil || last < index {
		return err
	}
	return r.logs.DeleteRange(max(first, index), last)
}

// recoveredConfiguration returns the new cluster's configuration. It copies the incarnations from the old one,
// so that all survivors compute the same result. A member without an incarnation in the old configuration has
// it recorded later, once the feature level allows it. The recovering member's entry gets its actual
// incarnation, which differs only if its directory was replaced. Other survivors would then compute another
// configuration, so such a directory should be recovered alone.
//
// Public keys are dropped, and each member pins its own again. A cluster that has lost its certificates can
// thus be recovered with new ones.
func recoveredConfiguration(before raft.Configuration, id *datadir.Identity, peers []Member) raft.Configuration {
	var conf raft.Configuration
	incarnations := raftconf.IncarnationsOf(before)
	for _, p := range peers {
		incarnation := incarnations[p.ID]
		if incarnation != "" && p.ID == id.ID {
			incarnation = id.Incarnation
		}
		conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(p.ID), Address: raftconf.ServerAddress(p.Addr, incarnation, "")})
	}
	return conf
}

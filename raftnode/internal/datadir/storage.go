package datadir

import (
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"trivet/raftnode/internal/disk"
	"trivet/raftnode/internal/raftlog"
	"trivet/raftnode/internal/raftstore"
	"trivet/raftnode/internal/snapshotdir"
	"trivet/raftnode/internal/wal"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Storage holds raft's stores, before package raftstore wraps them, and the member's persistent identity.
type Storage struct {
	// Cluster and Origin are read from member.json at the start. Before the bootstrap, Cluster equals Origin.
	Cluster, Origin string
	RecoveredFrom   []string
	Log             raft.LogStore
	LogWhere        string // the log's path, for errors
	Stable          raft.StableStore
	StableWhere     string // the stable store's path, for errors
	Snapshots       raft.SnapshotStore
	SnapWhere       string
	// FirstLevel is read from member.json.
	FirstLevel uint64
	// Fresh is set if the stores were just created.
	Fresh bool
	Close func()

	// These come from member.json; see Identity.
	Incarnation string
	JoinedAt    uint64
	Peers       map[string]string
	Keys        map[string]string // pinned keys from the join response
	// Joins is set for a member that joins instead of bootstrapping. SetJoined records that its stores exist.
	Joins     bool
	SetJoined func() error
	// Formed is set once the initial members have agreed on their incarnations, which SetFormed records.
	// SetJoinedCluster records instead that the others have already bootstrapped with this member.
	Formed           bool
	Incarnations     map[string]string
	SetFormed        func(cluster string, incarnations map[string]string) error
	SetJoinedCluster func(cluster string) error
	// AwaitsConfiguration is set until the member applies a configuration that includes it, which SetReady
	// records.
	AwaitsConfiguration atomic.Bool
	SetReady            func() error
	// BecomesVoter is set while a member that joined as a voter awaits its promotion, which SetPromoted
	// records.
	BecomesVoter atomic.Bool
	SetPromoted  func() error
	// TLSOnly mirrors Identity.TLSOnly, which SetTLSOnly sets.
	TLSOnly    atomic.Bool
	SetTLSOnly func() error
	// ReuseLogFiles raises the directory's format, and makes the log recycle its segment files. It is nil once
	// that is done, or if the log has no segments.
	ReuseLogFiles func() error
	// WAL and SnapshotDir are the Log and Snapshots fields with their concrete types, or nil if those have
	// other types.
	WAL         *wal.Log
	SnapshotDir *snapshotdir.Dir
}

// Options describe the member that opens a data directory.
type Options struct {
	// ID is the member's ID, and AdvertisePeer its peer address, or empty if that is not known yet.
	ID, AdvertisePeer string
	// LogStore is the required kind of log. If it is empty, an existing directory keeps its own, and a new one
	// gets LogStoreWAL.
	LogStore        string
	DisableDirectIO bool
	// TLS is set if the member has a peer certificate.
	TLS bool
	// Level is the feature level of this release, which a new directory records.
	Level uint64

	// InitialCluster maps the IDs of the initial members to their addresses, and Origin is their provisional
	// cluster ID. Both are ignored if the directory is initialized, or if Join is set.
	InitialCluster map[string]string
	Origin         string
	// Join, if set, is called for a directory that is not initialized. It must have the cluster admit the member,
	// and copy the response into the identity. Replica keeps that member from becoming a voter.
	Join    func(*Identity) error
	Replica bool

	Logger     *slog.Logger
	RaftLogger hclog.Logger
}

// Open opens or creates a data directory, which stays locked until the Storage is closed.
func Open(path string, o *Options) (s *Storage, err error) {
	dir, err := Lock(path)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			dir.Close()
		}
	}()
	id, fresh, err := dir.claim(o)
	if err != nil {
		return nil, err
	}
	if id.State == stateJoining {
		if err := o.Join(id); err != nil {
			return nil, err
		}
	}
	openWAL := wal.Open
	if o.DisableDirectIO {
		openWAL = wal.OpenBuffered
	}
	if s, err = openStores(dir, id, fresh, openWAL, o.Logger, o.RaftLogger); err != nil {
		return nil, err
	}
	closeStores := s.Close
	s.Close = func() {
		closeStores()
		dir.Close()
	}
	return s, nil
}

// OpenToRecover opens the stores of an initialized directory, even if its newest log file is lost (see
// wal.OpenToRecover). Closing the Storage leaves the directory locked.
func (d *Dir) OpenToRecover(id *Identity, log *slog.Logger) (*Storage, error) {
	return openStores(d, id, false, wal.OpenToRecover, log.With("node", id.ID), raftlog.New(log, new(atomic.Bool)))
}

// openStores opens or creates the stores in a data directory. openWAL is not used if the log is in bolt.
func openStores(dir *Dir, id *Identity, fresh bool, openWAL func(string, hclog.Logger) (*wal.Log, error), log *slog.Logger, raftLog hclog.Logger) (s *Storage, err error) {
	var closers []func()
	closeAll := func() {
		for _, closer := range slices.Backward(closers) {
			closer()
		}
	}
	defer func() {
		if err != nil {
			closeAll()
		}
	}()
	if err := os.MkdirAll(dir.file("raft", "wal"), 0o700); err != nil {
		return nil, err
	}
	// After Open, the state machine, reconcile and the snapshot goroutine may update member.json concurrently.
	var writing sync.Mutex
	change := func(f func()) error {
		writing.Lock()
		defer writing.Unlock()
		f()
		return dir.SetIdentity(id)
	}
	s = &Storage{
		Cluster:       id.Cluster,
		Origin:        id.Origin,
		FirstLevel:    id.FirstLevel,
		RecoveredFrom: id.RecoveredFrom,

		Fresh:       fresh,
		StableWhere: dir.file("raft", "stable.db"),
		Close:       closeAll,
		Incarnation: id.Incarnation,
		JoinedAt:    id.JoinedAt,
		Peers:       id.Peers,
		Keys:        id.Keys,

		Joins:        id.State == stateJoining || id.State == StateJoined,
		SetJoined:    func() error { return change(func() { id.State = StateJoined }) },
		Formed:       id.State != stateNew,
		Incarnations: id.Incarnations,
		SetFormed: func(cluster string, incarnations map[string]string) error {
			return change(func() { id.State, id.Cluster, id.Incarnations = stateFormed, cluster, incarnations })
		},
		SetJoinedCluster: func(cluster string) error { return change(func() { id.State, id.Cluster = StateJoined, cluster }) },
		SetReady:         func() error { return change(func() { id.State, id.Incarnations, id.Keys = StateReady, nil, nil }) },
		SetPromoted:      func() error { return change(func() { id.BecomesVoter = false }) },
		SetTLSOnly:       func() error { return change(func() { id.TLSOnly = true }) },
	}
	s.AwaitsConfiguration.Store(id.State != StateReady)
	s.BecomesVoter.Store(id.BecomesVoter)
	s.TLSOnly.Store(id.TLSOnly)

	// snapshotdir.Open comes first, because it removes unfinished snapshots, whose space the other stores may
	// need.
	s.SnapWhere = dir.file("snapshots")
	if s.SnapshotDir, err = snapshotdir.Open(s.SnapWhere, log); err != nil {
		return nil, err
	}
	s.Snapshots, closers = s.SnapshotDir, append(closers, s.SnapshotDir.Close)

	stable, err := disk.OpenBolt(s.StableWhere, fresh)
	if err != nil {
		return nil, err
	}
	closers = append(closers, func() { stable.Close() })
	s.Stable = stable

	switch id.LogStore {
	case LogStoreBoltDB:
		s.LogWhere = dir.file("raft", "log.db")
		b, err := disk.OpenBolt(s.LogWhere, fresh)
		if err != nil {
			return nil, err
		}
		closers = append(closers, func() { b.Close() })
		s.Log = b
	default:
		s.LogWhere = dir.file("raft", "wal")
		if !fresh {
			if err := disk.CheckBolt(dir.file("raft", "wal", "wal-meta.db")); err != nil {
				return nil, err
			}
		}
		w, err := openWAL(s.LogWhere, raftLog)
		if err != nil {
			return nil, fmt.Errorf("log in %s: %w", s.LogWhere, err)
		}
		closers = append(closers, func() { w.Close() })
		s.Log, s.WAL = w, w
		s.ReuseLogFiles = func() error {
			err := change(func() { id.Format = formatReusedFiles })
			if err == nil {
				w.ReuseFiles()
			}
			return err
		}
	}
	return s, nil
}

// CheckLog verifies every log entry, and that there is no gap between the snapshot and the log. An initialized
// member has at least one configuration, so empty stores mean data loss. It returns the last index.
func (s *Storage) CheckLog(logs *raftstore.Log, snaps *snapshotdir.Store) (last uint64, err error) {
	first, last, err := logs.Verify()
	if err != nil {
		return 0, err
	}
	metas, err := snaps.List()
	if err != nil {
		return 0, err
	}
	snapshot := uint64(0)
	if len(metas) > 0 {
		snapshot = metas[0].Index
		logs.Snapshot(metas[0].Index, metas[0].Term)
	}
	switch {
	case last == 0 && snapshot == 0 && s.AwaitsConfiguration.Load(): // a new member that still awaits its first entry
	case last == 0 && snapshot == 0:
		return 0, fmt.Errorf("log in %s is empty and there is no snapshot: this member's data is lost", logs.Where)
	case last != 0 && first > snapshot+1:
		return 0, fmt.Errorf("log in %s begins at entry %d, but the newest snapshot ends at %d: entries are missing; if a snapshot was moved out of %s, put it back; or, %s",
			logs.Where, first, snapshot, snaps.Where, ReplaceAdvice)
	}
	return last, nil
}

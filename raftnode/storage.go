package raftnode

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"trivet/raftnode/internal/disk"
	"trivet/raftnode/internal/raftconf"
	"trivet/raftnode/internal/snapshotdir"
	"trivet/raftnode/internal/wal"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// storage holds raft's stores, before package raftstore wraps them, and the member's persistent identity.
type storage struct {
	// cluster and origin are read from member.json at the start. Before the bootstrap, cluster equals origin.
	cluster, origin string
	recoveredFrom   []string
	log             raft.LogStore
	logWhere        string // the log's path, for errors
	stable          raft.StableStore
	where           string // the stable store's path, for errors
	snapshots       raft.SnapshotStore
	snapWhere       string
	// sized and firstLevel are read from member.json.
	sized      bool
	firstLevel uint64
	// fresh is set if the stores were just created.
	fresh bool
	close func()

	// These come from member.json; see identity.
	incarnation string
	joinedAt    uint64
	peers       map[string]string
	keys        map[string]string // pinned keys from the join response (Joined.Keys)
	// joins is set for a member that joins instead of bootstrapping. joined records that its stores exist.
	joins  bool
	joined func() error
	// formed is set once the initial members have agreed on their incarnations, which setFormed records.
	// setJoinedCluster records instead that the others have already bootstrapped with this member.
	formed           bool
	incarnations     map[string]string
	setFormed        func(cluster string, incarnations map[string]string) error
	setJoinedCluster func(cluster string) error
	// awaitsConfiguration is set until the member applies a configuration that includes it, which setReady
	// records.
	awaitsConfiguration atomic.Bool
	setReady            func() error
	// becomesVoter is set while a member that joined as a voter awaits its promotion, which setPromoted
	// records.
	becomesVoter atomic.Bool
	setPromoted  func() error
	// tlsOnly mirrors identity.TLSOnly, which setTLSOnly sets.
	tlsOnly    atomic.Bool
	setTLSOnly func() error
	// reuseLogFiles raises the directory's format, and makes the log recycle its segment files. It is nil once
	// that is done, or if the log has no segments.
	reuseLogFiles func() error
	// wal and snapshotDir are the log and snapshots fields with their concrete types, or nil if those have
	// other types.
	wal         *wal.Log
	snapshotDir *snapshotdir.Dir
}

// openStorage opens or creates the data directory.
func openStorage(c *Config, log hclog.Logger) (s *storage, err error) {
	if c.storage != nil {
		return c.storage, nil
	}
	dir, err := openDataDir(c.DataDir)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			dir.close()
		}
	}()
	id, fresh, err := dir.claim(c)
	if err != nil {
		return nil, err
	}
	if id.State == stateJoining {
		if err := id.join(c); err != nil {
			return nil, err
		}
	}
	openWAL := wal.Open
	if c.DisableDirectIO {
		openWAL = wal.OpenBuffered
	}
	if s, err = openStores(dir, c, id, fresh, openWAL, log); err != nil {
		return nil, err
	}
	closeStores := s.close
	s.close = func() {
		closeStores()
		dir.close()
	}
	return s, nil
}

// openStores opens or creates the stores in a data directory. openWAL is not used if the log is in bolt.
func openStores(dir *dataDir, c *Config, id *identity, fresh bool, openWAL func(string, hclog.Logger) (*wal.Log, error), log hclog.Logger) (s *storage, err error) {
	var closers []func()
	closeAll := func() {
		for i := len(closers) - 1; i >= 0; i-- {
			closers[i]()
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
		return dir.setIdentity(id)
	}
	s = &storage{
		cluster:       id.Cluster,
		origin:        id.Origin,
		sized:         id.Sized,
		firstLevel:    id.FirstLevel,
		recoveredFrom: id.RecoveredFrom,

		fresh:       fresh,
		where:       dir.file("raft", "stable.db"),
		close:       closeAll,
		incarnation: id.Incarnation,
		joinedAt:    id.JoinedAt,
		peers:       id.Peers,
		keys:        id.Keys,

		joins:        id.State == stateJoining || id.State == stateJoined,
		joined:       func() error { return change(func() { id.State = stateJoined }) },
		formed:       id.State != stateNew,
		incarnations: id.Incarnations,
		setFormed: func(cluster string, incarnations map[string]string) error {
			return change(func() { id.State, id.Cluster, id.Incarnations = stateFormed, cluster, incarnations })
		},
		setJoinedCluster: func(cluster string) error { return change(func() { id.State, id.Cluster = stateJoined, cluster }) },
		setReady:         func() error { return change(func() { id.State, id.Incarnations, id.Keys = stateReady, nil, nil }) },
		setPromoted:      func() error { return change(func() { id.BecomesVoter = false }) },
		setTLSOnly:       func() error { return change(func() { id.TLSOnly = true }) },
	}
	s.awaitsConfiguration.Store(id.State != stateReady)
	s.becomesVoter.Store(id.BecomesVoter)
	s.tlsOnly.Store(id.TLSOnly)

	// snapshotdir.Open comes first, because it removes unfinished snapshots, whose space the other stores may
	// need.
	s.snapWhere = dir.file("snapshots")
	if s.snapshotDir, err = snapshotdir.Open(s.snapWhere, c.Logger.With("node", c.ID)); err != nil {
		return nil, err
	}
	s.snapshots, closers = s.snapshotDir, append(closers, s.snapshotDir.Close)

	stable, err := disk.OpenBolt(s.where, fresh)
	if err != nil {
		return nil, err
	}
	closers = append(closers, func() { stable.Close() })
	s.stable = stable

	switch id.LogStore {
	case LogStoreBoltDB:
		s.logWhere = dir.file("raft", "log.db")
		b, err := disk.OpenBolt(s.logWhere, fresh)
		if err != nil {
			return nil, err
		}
		closers = append(closers, func() { b.Close() })
		s.log = b
	default:
		s.logWhere = dir.file("raft", "wal")
		if !fresh {
			if err := disk.CheckBolt(dir.file("raft", "wal", "wal-meta.db")); err != nil {
				return nil, err
			}
		}
		w, err := openWAL(s.logWhere, log)
		if err != nil {
			return nil, fmt.Errorf("log in %s: %w", s.logWhere, err)
		}
		closers = append(closers, func() { w.Close() })
		s.log, s.wal = w, w
		s.reuseLogFiles = func() error {
			err := change(func() { id.Format = formatReusedFiles })
			if err == nil {
				w.ReuseFiles()
			}
			return err
		}
	}
	return s, nil
}

// join asks the cluster to admit this member, and copies the response into id.
func (id *identity) join(c *Config) error {
	if !raftconf.IsAddress(c.AdvertisePeer) {
		return fmt.Errorf("joining a cluster requires a peer address that other members can reach, not %q", c.AdvertisePeer)
	}
	joined, err := c.Join(JoinRequest{ID: c.ID, Peer: c.AdvertisePeer, Incarnation: id.Incarnation, Key: c.PeerTLS.key()})
	if err != nil {
		return err
	}
	if joined.Cluster == "" || joined.Index == 0 || len(joined.Members) == 0 {
		return errors.New("the join response does not identify the cluster")
	}
	id.Cluster, id.JoinedAt, id.Peers = joined.Cluster, joined.Index, addresses(joined.Members)
	id.RecoveredFrom, id.Keys = joined.RecoveredFrom, joined.Keys
	if c.PeerTLS == nil {
		if err := joined.PeerTLS.check(c.ID); err != nil {
			return err
		}
		c.PeerTLS = joined.PeerTLS
	}
	id.TLSOnly = c.PeerTLS != nil
	return nil
}

package raftnode

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"trivet/internal/atomicfile"
	"trivet/internal/memberfiles"
	"trivet/raftnode/internal/disk"
	"trivet/raftnode/internal/raftstore"
	"trivet/store"
)

// The data folder of a member:
//
//	LOCK          held by the process that uses the folder
//	member.json   which member of which cluster this is (identity)
//	raft/         term and vote (stable.db), the log (wal/ or log.db)
//	snapshots/    see package snapshotdir
//
// Making one is done in steps, each of which a crash may end:
//
//  1. member.json with "state":"new" and the folder's incarnation. Found at a
//     start, the member's other files are removed and made again: it has taken part
//     in nothing, so it has promised nothing. Any foreign file stops the start.
//  2. Empty stores.
//  3. member.json with "state":"formed" and the folders of all first members, once
//     they have agreed on those (bootstrap.go). If the others have begun without
//     waiting for this one's word, it goes on as one that joins, at step 3 below.
//  4. The initial configuration as log entry 1 of term 1; made again at a start
//     if it is missing. The member votes after that.
//  5. member.json with "state":"ready", when the first configuration is applied.
//     From here on a log or snapshot that is missing is a fault, never a fresh
//     start.
//
// That of a member that joins a running cluster is made in these:
//
//  1. member.json with "state":"joining" and the folder's incarnation. Found at
//     a start, the cluster is asked again to let this very incarnation in, which
//     changes nothing if it was let in before, but its address if it has
//     another one by now.
//  2. The cluster lets it in (Config.Join): an entry of its log says so.
//  3. Empty stores, and member.json with "state":"joined" and the cluster. The
//     member now waits for the leader to find it. It is no voter of any
//     configuration that counts it (admission.go), so that a log that is empty
//     can have lost nothing.
//  4. member.json with "state":"ready", when the first configuration that has
//     the member is applied. It is made a voter after that only, once it has
//     caught up (memberchange.go).
//
// A members.json is of an earlier version, which kept there what configurations
// hold now (raftconf/folder.go). It is neither read nor written.

// identity is the content of member.json.
type identity struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	ID      string `json:"id"`
	// Origin is what Cluster was in the state "new" (clusterid.go).
	Origin string `json:"origin,omitempty"`
	// Sized is set in directories created by a release whose limits follow the machine (Node.Upgraded).
	Sized bool `json:"sized,omitempty"`
	// FirstLevel is the feature level of the release that created the directory; 0 before level 8.
	FirstLevel uint64 `json:"first_level,omitempty"`
	// RecoveredFrom are the clusters that this one is what was left of (Recover), the last
	// one last. Members that join have it from those that let them in.
	RecoveredFrom []string `json:"recovered_from,omitempty"`
	State         string   `json:"state"`
	// RecoverySalt makes the new cluster ID unique, in the state "recovering".
	RecoverySalt string `json:"recovery_salt,omitempty"`
	// LogStore is what the log was made with; another kind cannot read it.
	LogStore string `json:"log_store"`
	// Incarnation names this data folder, drawn at random when it was made; empty
	// in a folder of a version that had none.
	Incarnation string `json:"incarnation,omitempty"`
	// JoinedAt is the log entry by which this folder was let in: 1 for a first
	// member.
	JoinedAt uint64 `json:"joined_at,omitempty"`
	// Peers are the members and their addresses when this one was let in, or the
	// first members.
	Peers map[string]string `json:"peers,omitempty"`
	// Keys are the pinned keys of Peers, in the state "joined".
	Keys map[string]string `json:"keys,omitempty"`
	// Incarnations are those of all first members, in the state "formed".
	Incarnations map[string]string `json:"folders,omitempty"`
	// BecomesVoter is set until the member has become the voter that it was
	// started to be.
	BecomesVoter bool `json:"becomes_voter,omitempty"`
	// TLSOnly is set if the member talks to nobody without TLS: the folder was made with a certificate
	// (Config.PeerTLS), or all members have had one since.
	TLSOnly bool `json:"tls_only,omitempty"`
}

// The formats of a data folder. It is made with the first, and gets the second before files of its log are used again: the
// first release would take old batches in those for new ones, and write that down before it looks at the level.
const (
	identityFormat    = 1
	formatReusedFiles = 2
)

const (
	stateNew     = "new"
	stateFormed  = "formed"
	stateJoining = "joining"
	stateJoined  = "joined"
	stateReady   = "ready"
	// stateRecovering is that of a folder which Recover did not come to the end
	// with.
	stateRecovering = "recovering"
)

// dataDir is a locked data folder.
type dataDir struct {
	path string
	lock *os.File
}

// openDataDir makes and locks the folder.
func openDataDir(path string) (*dataDir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	lock, err := os.OpenFile(filepath.Join(path, "LOCK"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if locked, err := disk.TryLock(lock); !locked {
		lock.Close()
		if err == nil {
			return nil, fmt.Errorf("data directory %s is in use by another process", path)
		}
		return nil, fmt.Errorf("locking data directory %s: %w", path, err)
	}
	return &dataDir{path: path, lock: lock}, nil
}

func (d *dataDir) close() { d.lock.Close() }

func (d *dataDir) file(parts ...string) string {
	return filepath.Join(append([]string{d.path}, parts...)...)
}

// identity reads member.json; nil if there is none.
func (d *dataDir) identity() (*identity, error) {
	path := d.file("member.json")
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	id := new(identity)
	if err := json.Unmarshal(b, id); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if id.Format < identityFormat || id.Format > formatReusedFiles {
		return nil, fmt.Errorf("%s: the data directory has format %d; this version supports up to %d", path, id.Format, formatReusedFiles)
	}
	switch id.State {
	case stateNew, stateFormed, stateJoined, stateReady, stateRecovering:
		if id.ID != "" && id.Cluster != "" {
			return id, nil
		}
	case stateJoining:
		if id.ID != "" && id.Incarnation != "" {
			return id, nil
		}
	}
	return nil, fmt.Errorf("%s: incomplete", path)
}

// setIdentity writes member.json, whole or not at all.
func (d *dataDir) setIdentity(id *identity) error { return d.writeJSON("member.json", id) }

// writeJSON atomically replaces a file in the data directory.
func (d *dataDir) writeJSON(name string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	path := d.file(name)
	atomicfile.RemoveStaleTemps(d.path)
	if err := atomicfile.Write(path, append(b, '\n'), atomicfile.Options{}); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}

// others lists what is in the folder beside LOCK, an unfinished member.json, and what a file
// system has of its own if the folder is its root.
func (d *dataDir) others() ([]string, error) {
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if name := e.Name(); name != "LOCK" && name != "member.json" && name != "member.json.tmp" && name != "lost+found" && !atomicfile.IsTemp(name) {
			names = append(names, name)
		}
	}
	return names, nil
}

// foreign returns the relative path of something that an unfinished start cannot have left, or "". Such a start takes no
// snapshot and sees no election, so traces of either were copied here from a real data directory.
func (d *dataDir) foreign() (string, error) {
	if name, err := memberfiles.Foreign(d.path); name != "" || err != nil {
		return name, err
	}
	if snapshots, _ := fs.Glob(os.DirFS(d.path), "snapshots/*-*-*"); len(snapshots) > 0 {
		return snapshots[0], nil
	}
	const name = "raft/stable.db"
	db, err := disk.OpenBolt(d.file(name), false)
	if errors.Is(err, fs.ErrPermission) {
		return "", err
	} else if err != nil {
		return "", nil // a crash may have left it missing or incomplete
	}
	defer db.Close()
	if stable, err := raftstore.NewStable(db, name, func(error) {}); err != nil || stable.Term > 1 {
		return name, err
	}
	return "", nil
}

// claim decides which member of which cluster this folder is, and whether it
// has to be made. The second result is true if it has.
func (d *dataDir) claim(c *Config) (*identity, bool, error) {
	id, err := d.identity()
	if err != nil {
		return nil, false, err
	}
	unclaimed := id == nil
	if id != nil && id.ID != c.ID && id.State == stateJoining {
		// No cluster has let it in, as far as it knows: most often since the id is
		// in use. It holds nothing. Its name is not used again, since it may have
		// been let in as the other one without hearing of it.
		id = nil
	}
	if id != nil && id.ID != c.ID {
		return nil, false, &foreignDirError{d.path, id.ID, id.Cluster, c.ID}
	}
	if id != nil && id.TLSOnly && c.PeerTLS == nil {
		return nil, false, fmt.Errorf("member %s requires TLS, according to its data directory %s: start it with --certs", c.ID, d.path)
	}
	if id != nil && id.State == stateRecovering {
		return nil, false, fmt.Errorf("data directory %s was being recovered: run the recovery again to complete it", d.path)
	}
	if id != nil && (id.State == stateReady || id.State == stateJoined || id.State == stateFormed) {
		if c.LogStore != "" && id.LogStore != c.LogStore {
			return nil, false, fmt.Errorf("data directory %s has a log of kind %q, not %q", d.path, id.LogStore, c.LogStore)
		}
		if id.Incarnation == "" { // of a version that had none
			id.Incarnation, id.JoinedAt = newIncarnation(), 1
			return id, false, d.setIdentity(id)
		}
		return id, false, nil
	}
	others, err := d.others()
	if err != nil {
		return nil, false, err
	}
	if unclaimed && len(others) > 0 {
		return nil, false, fmt.Errorf("data directory %s holds %s but no member.json: it is corrupt, or not a data directory", d.path, others[0])
	}
	if foreign, err := d.foreign(); err != nil {
		return nil, false, fmt.Errorf("data directory %s: %w", d.path, err)
	} else if foreign != "" {
		return nil, false, fmt.Errorf("data directory %s is not initialized, but holds %s, which this member did not create: move that elsewhere or, if it is the real data, use the whole directory that it came from, including member.json", d.path, foreign)
	}
	made := identity{Sized: true, FirstLevel: store.Level, Format: identityFormat, ID: c.ID, LogStore: cmp.Or(c.LogStore, LogStoreWAL), TLSOnly: c.PeerTLS != nil}
	if id != nil {
		made.Incarnation = id.Incarnation
	}
	made.Incarnation = cmp.Or(made.Incarnation, newIncarnation())
	switch {
	case c.Join != nil:
		made.State, made.BecomesVoter = stateJoining, !c.Replica
	case len(c.InitialCluster) == 0:
		return nil, false, fmt.Errorf("data directory %s is not initialized: specify the initial cluster, or a cluster to join", d.path)
	default:
		if err := c.checkInitialCluster(); err != nil {
			return nil, false, err
		}
		made.State, made.JoinedAt = stateNew, 1
		// It may have been let in as one that joins, without hearing of that (Config.Join): then it still wants its vote.
		made.BecomesVoter = id != nil && id.BecomesVoter
		made.Origin = originOf(c.InitialCluster, c.ClusterToken)
		made.Cluster = made.Origin
		made.Peers = addresses(c.InitialCluster)
	}
	for _, name := range others { // of a member that has never run
		if err := os.RemoveAll(d.file(name)); err != nil {
			return nil, false, err
		}
	}
	return &made, true, d.setIdentity(&made)
}

// incarnationBytes was 8 in releases that do not derive cluster IDs from incarnations.
const incarnationBytes = 10

// newIncarnation draws the name of a data folder.
func newIncarnation() string {
	var b [incarnationBytes]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// checkInitialCluster checks that this member is in the list of the first
// members of its cluster, under the address that it goes by.
func (c *Config) checkInitialCluster() error {
	for _, p := range c.InitialCluster {
		if p.ID != c.ID {
			continue
		}
		if own := c.AdvertisePeer; own != "" && own != p.Addr {
			return fmt.Errorf("initial cluster: member %s is listed at %s, but advertises %s", p.ID, p.Addr, own)
		}
		return nil
	}
	return fmt.Errorf("initial cluster: this member, %s, is not in the list", c.ID)
}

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

// A member's data directory holds:
//
//	LOCK          locked by the process that uses the directory
//	member.json   the member's identity and cluster
//	raft/         term and vote (stable.db), and the log (wal/ or log.db)
//	snapshots/    see package snapshotdir
//
// An initial member creates it in these steps, and may crash after any of them:
//
//   1. Write member.json with the state "new" and the incarnation. A start that finds this state recreates the
//      member's other files, which is safe because it has not voted or acknowledged anything. A foreign file
//      fails the start.
//   2. Create empty stores.
//   3. Once all initial members agree (bootstrap.go), write the state "formed" and their incarnations. If the
//      others have already bootstrapped with this member, continue like a joining member at its step 3.
//   4. Write the initial configuration as entry 1 of term 1; a start rewrites it if it is missing. The member
//      can now vote.
//   5. Write the state "ready" once that configuration is applied. From now on, a missing log or snapshot is an
//      error, never a fresh start.
//
// A joining member creates it in these steps:
//
//   1. Write member.json with the state "joining" and the incarnation. A start that finds this state asks to
//      join again with the same incarnation. If it was already admitted, that at most updates its address.
//   2. The cluster admits it with a configuration entry (Config.Join).
//   3. Create empty stores, and write the state "joined" and the cluster ID. The member now waits for the
//      leader. Its incarnation is not a voter in any configuration (admission.go), so an empty log cannot have
//      lost anything that counted.
//   4. Write the state "ready" once a configuration that includes it is applied. Only after that, and once it
//      has caught up, is it promoted to voter (memberchange.go).
//
// A members.json is left over from a version that kept incarnations outside the configuration. It is neither
// read nor written.

// identity is the content of member.json.
type identity struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	ID      string `json:"id"`
	// Origin is the provisional cluster ID that the member used before the bootstrap (clusterid.go).
	Origin string `json:"origin,omitempty"`
	// Sized is set if the directory was created by a release that derives its limits from memory and disk size
	// (see Node.Upgraded).
	Sized bool `json:"sized,omitempty"`
	// FirstLevel is the feature level of the release that created the directory; 0 if that release predates
	// level 8.
	FirstLevel uint64 `json:"first_level,omitempty"`
	// RecoveredFrom lists the clusters that this one was recovered from, oldest first. A joining member gets
	// the list in the join response.
	RecoveredFrom []string `json:"recovered_from,omitempty"`
	State         string   `json:"state"`
	// RecoverySalt makes the new cluster ID unique, in the state "recovering".
	RecoverySalt string `json:"recovery_salt,omitempty"`
	// LogStore is the kind of store that created the log. The other kind cannot read it.
	LogStore string `json:"log_store"`
	// Incarnation is the directory's random ID. It is empty if the directory predates incarnations.
	Incarnation string `json:"incarnation,omitempty"`
	// JoinedAt is the index of the configuration that admitted this incarnation; 1 for an initial member.
	JoinedAt uint64 `json:"joined_at,omitempty"`
	// Peers maps member IDs to addresses as of the bootstrap or this member's admission.
	Peers map[string]string `json:"peers,omitempty"`
	// Keys are the pinned keys of Peers, in the state "joined".
	Keys map[string]string `json:"keys,omitempty"`
	// Incarnations are those of all initial members, in the state "formed".
	Incarnations map[string]string `json:"folders,omitempty"`
	// BecomesVoter is set while a member that joined as a voter awaits its promotion.
	BecomesVoter bool `json:"becomes_voter,omitempty"`
	// TLSOnly makes the member refuse peers without TLS. It is set if the directory was created with a
	// certificate (Config.PeerTLS), or once all members have one.
	TLSOnly bool `json:"tls_only,omitempty"`
}

// Data directory formats. A directory starts at identityFormat, and moves to formatReusedFiles before any log
// file is recycled. The newer format locks out the first release, which would mistake the stale batches in a
// recycled file for new ones, and persist the mistake before it checks the feature level.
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
	// stateRecovering marks a directory whose recovery has begun but not completed.
	stateRecovering = "recovering"
)

// dataDir is a locked data directory.
type dataDir struct {
	path string
	lock *os.File
}

// openDataDir creates the directory if necessary, and locks it.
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

// identity reads member.json. It returns nil if the file does not exist.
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

// setIdentity atomically replaces member.json.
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

// others lists the directory's entries except LOCK, member.json, temporary files and lost+found.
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

// missingIdentity returns the error for a directory that has the given entry, but no member.json.
func (d *dataDir) missingIdentity(entry string) error {
	return fmt.Errorf("data directory %s holds %s but no member.json: it is corrupt, or not a data directory", d.path, entry)
}

// foreign returns the relative path of a file that an unfinished initialization cannot have created, or "" if
// there is none. An uninitialized member takes no snapshot and sees no election, so a snapshot or a term above
// 1 must have been copied here from an initialized data directory.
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
		return "", nil // a crash may have left the file missing or incomplete
	}
	defer db.Close()
	if stable, err := raftstore.NewStable(db, name, func(error) {}); err != nil || stable.Term > 1 {
		return name, err
	}
	return "", nil
}

// claim returns the directory's identity, after checking it against the configuration. An uninitialized
// directory gets a new member.json, and the second result then reports that its stores must be created.
func (d *dataDir) claim(c *Config) (*identity, bool, error) {
	id, err := d.identity()
	if err != nil {
		return nil, false, err
	}
	unclaimed := id == nil
	if id != nil && id.ID != c.ID && id.State == stateJoining {
		// The directory is from an unfinished join under another ID, usually an ID that was already taken. It
		// holds no data, so start over. Use a new incarnation, because the old one may have been admitted
		// without the response arriving.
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
		if id.Incarnation == "" { // created before incarnations existed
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
		return nil, false, d.missingIdentity(others[0])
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
		// An earlier join may have succeeded without its response arriving. The member then still needs its
		// promotion.
		made.BecomesVoter = id != nil && id.BecomesVoter
		made.Origin = originOf(c.InitialCluster, c.ClusterToken)
		made.Cluster = made.Origin
		made.Peers = addresses(c.InitialCluster)
	}
	for _, name := range others { // files left by an initialization that never completed
		if err := os.RemoveAll(d.file(name)); err != nil {
			return nil, false, err
		}
	}
	return &made, true, d.setIdentity(&made)
}

// incarnationBytes is the number of random bytes in an incarnation.
const incarnationBytes = 10

// newIncarnation returns a random ID for a data directory.
func newIncarnation() string {
	var b [incarnationBytes]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// checkInitialCluster checks that InitialCluster lists this member at its advertised address.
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

package datadir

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

	"github.com/gofrs/flock"

	"trivet/internal/atomicfile"
	"trivet/internal/memberfiles"
	"trivet/raftnode/internal/disk"
	"trivet/raftnode/internal/raftstore"
)

// Identity is the content of member.json.
type Identity struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	ID      string `json:"id"`
	// Origin is the provisional cluster ID that the member used before the bootstrap (raftconf/clusterid.go).
	Origin string `json:"origin,omitempty"`
	// Sized is read only by releases up to 0.11, which do not fit their limits on clients to the memory without it.
	// A rollback needs it.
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
	// certificate (Options.TLS), or once all members have one.
	TLSOnly bool `json:"tls_only,omitempty"`
}

// Data directory formats. A directory starts at identityFormat, and moves to formatReusedFiles before any log
// file is recycled. The newer format locks out the first release, which would mistake the stale batches in a
// recycled file for new ones, and persist the mistake before it checks the feature level.
const (
	identityFormat    = 1
	formatReusedFiles = 2
)

// Values of Identity.State. The package documentation describes the transitions.
const (
	stateNew     = "new"
	stateFormed  = "formed"
	stateJoining = "joining"
	StateJoined  = "joined"
	StateReady   = "ready"
	// StateRecovering marks a directory whose recovery has begun but not completed.
	StateRecovering = "recovering"
)

// SpoolPattern is the name pattern of the temporary file that holds the upload of a restore.
const SpoolPattern = "restore-*.tmp"

// Kinds of log.
const (
	LogStoreWAL    = "wal"
	LogStoreBoltDB = "boltdb"
)

// Dir is a locked data directory.
type Dir struct {
	path string
	lock *flock.Flock
}

// Lock creates the directory if necessary, and locks it.
func Lock(path string) (*Dir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	// NFS grants an exclusive lock only on a file that is open for writing.
	lock := flock.New(filepath.Join(path, "LOCK"), flock.SetFlag(os.O_CREATE|os.O_RDWR))
	if locked, err := lock.TryLock(); !locked {
		if err == nil {
			return nil, fmt.Errorf("data directory %s is in use by another process", path)
		}
		return nil, fmt.Errorf("locking data directory %s: %w", path, err)
	}
	return &Dir{path: path, lock: lock}, nil
}

// Close unlocks the directory.
func (d *Dir) Close() { d.lock.Close() }

// Path returns the directory's path.
func (d *Dir) Path() string { return d.path }

func (d *Dir) file(parts ...string) string {
	return filepath.Join(append([]string{d.path}, parts...)...)
}

// Identity reads member.json. It returns nil if the file does not exist.
func (d *Dir) Identity() (*Identity, error) {
	path := d.file("member.json")
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	id := new(Identity)
	if err := json.Unmarshal(b, id); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if id.Format < identityFormat || id.Format > formatReusedFiles {
		return nil, fmt.Errorf("%s: the data directory has format %d; this version supports up to %d", path, id.Format, formatReusedFiles)
	}
	switch id.State {
	case stateNew, stateFormed, StateJoined, StateReady, StateRecovering:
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

// SetIdentity atomically replaces member.json.
func (d *Dir) SetIdentity(id *Identity) error { return d.writeJSON("member.json", id) }

// writeJSON atomically replaces a file in the data directory.
func (d *Dir) writeJSON(name string, v any) error {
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

// otherEntries lists the directory's entries except LOCK, member.json, temporary files and lost+found.
func (d *Dir) otherEntries() ([]string, error) {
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

// CheckEmpty returns an error if a directory without member.json has any other content.
func (d *Dir) CheckEmpty() error {
	others, err := d.otherEntries()
	if len(others) > 0 {
		return fmt.Errorf("data directory %s holds %s but no member.json: it is corrupt, or not a data directory", d.path, others[0])
	}
	return err
}

// foreignFile returns the relative path of a file that an unfinished initialization cannot have created, or "" if
// there is none. An uninitialized member takes no snapshot and sees no election, so a snapshot or a term above
// 1 must have been copied here from an initialized data directory.
func (d *Dir) foreignFile() (string, error) {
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

// claim returns the directory's identity, after checking it against the options. An uninitialized
// directory gets a new member.json, and the second result then reports that its stores must be created.
func (d *Dir) claim(o *Options) (*Identity, bool, error) {
	id, err := d.Identity()
	if err != nil {
		return nil, false, err
	}
	unclaimed := id == nil
	if id != nil && id.ID != o.ID && id.State == stateJoining {
		// The directory is from an unfinished join under another ID, usually an ID that was already taken. It
		// holds no data, so start over. Use a new incarnation, because the old one may have been admitted
		// without the response arriving.
		id = nil
	}
	if id != nil && id.ID != o.ID {
		return nil, false, &ForeignError{d.path, id.ID, id.Cluster, o.ID}
	}
	if id != nil && id.TLSOnly && !o.TLS {
		return nil, false, fmt.Errorf("member %s requires TLS, according to its data directory %s: start it with --certs", o.ID, d.path)
	}
	if id != nil && id.State == StateRecovering {
		return nil, false, fmt.Errorf("data directory %s was being recovered: run the recovery again to complete it", d.path)
	}
	if id != nil && (id.State == StateReady || id.State == StateJoined || id.State == stateFormed) {
		if o.LogStore != "" && id.LogStore != o.LogStore {
			return nil, false, fmt.Errorf("data directory %s has a log of kind %q, not %q", d.path, id.LogStore, o.LogStore)
		}
		if id.Incarnation == "" { // created before incarnations existed
			id.Incarnation, id.JoinedAt = NewIncarnation(), 1
			return id, false, d.SetIdentity(id)
		}
		return id, false, nil
	}
	if unclaimed {
		if err := d.CheckEmpty(); err != nil {
			return nil, false, err
		}
	}
	others, err := d.otherEntries()
	if err != nil {
		return nil, false, err
	}
	if foreign, err := d.foreignFile(); err != nil {
		return nil, false, fmt.Errorf("data directory %s: %w", d.path, err)
	} else if foreign != "" {
		return nil, false, fmt.Errorf("data directory %s is not initialized, but holds %s, which this member did not create: move that elsewhere or, if it is the real data, use the whole directory that it came from, including member.json", d.path, foreign)
	}
	created := Identity{Sized: true, FirstLevel: o.Level, Format: identityFormat, ID: o.ID, LogStore: cmp.Or(o.LogStore, LogStoreWAL), TLSOnly: o.TLS}
	if id != nil {
		created.Incarnation = id.Incarnation
	}
	created.Incarnation = cmp.Or(created.Incarnation, NewIncarnation())
	switch {
	case o.Join != nil:
		created.State, created.BecomesVoter = stateJoining, !o.Replica
	case len(o.InitialCluster) == 0:
		return nil, false, fmt.Errorf("data directory %s is not initialized: specify the initial cluster, or a cluster to join", d.path)
	default:
		if err := o.checkInitialCluster(); err != nil {
			return nil, false, err
		}
		created.State, created.JoinedAt = stateNew, 1
		// An earlier join may have succeeded without its response arriving. The member then still needs its
		// promotion.
		created.BecomesVoter = id != nil && id.BecomesVoter
		created.Origin = o.Origin
		created.Cluster = created.Origin
		created.Peers = o.InitialCluster
	}
	for _, name := range others { // files left by an initialization that never completed
		if err := os.RemoveAll(d.file(name)); err != nil {
			return nil, false, err
		}
	}
	return &created, true, d.SetIdentity(&created)
}

// incarnationBytes is the number of random bytes in an incarnation.
const incarnationBytes = 10

// NewIncarnation returns a random ID for a data directory.
func NewIncarnation() string {
	var b [incarnationBytes]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// checkInitialCluster checks that InitialCluster lists this member at its advertised address.
func (o *Options) checkInitialCluster() error {
	listedAt, listed := o.InitialCluster[o.ID]
	switch {
	case !listed:
		return fmt.Errorf("initial cluster: this member, %s, is not in the list", o.ID)
	case o.AdvertisePeer != "" && o.AdvertisePeer != listedAt:
		return fmt.Errorf("initial cluster: member %s is listed at %s, but advertises %s", o.ID, listedAt, o.AdvertisePeer)
	}
	return nil
}

// ReplaceAdvice is appended to the errors of a member that cannot use its data directory.
const ReplaceAdvice = "if trivet status shows a healthy quorum of other members, replace this member; " +
	"otherwise keep its data directory, which trivet recover may need"

// ForeignError is returned when a member is started on another member's data directory.
type ForeignError struct{ dir, owner, cluster, id string }

func (e *ForeignError) Error() string {
	return fmt.Sprintf("data directory %s belongs to member %s of cluster %s, not to %s", e.dir, e.owner, e.cluster, e.id)
}

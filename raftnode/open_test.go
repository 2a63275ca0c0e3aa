package raftnode

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"trivet/internal/testing/testports"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/datadir"
	"trivet/raftnode/internal/raftlog"
	"trivet/raftnode/internal/snapshotdir"
)

// alone returns the configuration of a single-member cluster on a real disk.
func alone(t *testing.T, dir string) Config {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	return Config{
		ID: "n1", DataDir: dir, PeerListener: ln, AdvertisePeer: "127.0.0.1:7171",
		InitialCluster: []Peer{{"n1", "127.0.0.1:7171"}}, Logger: testLog(t),
		// A sole member waits only for its own election timeout.
		Timing: Timing{Heartbeat: 20 * time.Millisecond, Election: 20 * time.Millisecond, Lease: 10 * time.Millisecond, RPC: time.Second},
	}
}

func openAlone(t *testing.T, dir string, change func(*Config)) (*Node, error) {
	t.Helper()
	c := alone(t, dir)
	if change != nil {
		change(&c)
	}
	return Open(c)
}

// written returns a closed data directory with some writes.
func written(t *testing.T, writes int, change func(*Config)) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	n, err := openAlone(t, dir, change)
	require.NoError(t, err)
	write(t, n, writes)
	closeNode(t, n)
	return dir
}

// snapshotted returns a data directory with two snapshots, and little log before the newer one.
func snapshotted(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	n, err := openAlone(t, dir, func(c *Config) { c.SnapshotBytes = 4 })
	require.NoError(t, err)
	for range 2 {
		write(t, n, 20)
		require.NoError(t, n.snapshot())
	}
	write(t, n, 20)
	n.disk.Postpone() // so that its stop takes no snapshot
	closeNode(t, n)
	return dir
}

func write(t *testing.T, n *Node, writes int) {
	t.Helper()
	ctx, cancel := within(30 * time.Second)
	defer cancel()
	for i := range writes {
		rs, err := n.Propose(ctx, []*trivetpb.Command{put("key", strings.Repeat("x", 100+i))})
		require.NoError(t, err)
		require.Nil(t, rs[0].Problem)
	}
}

func closeNode(t *testing.T, n *Node) {
	t.Helper()
	ctx, cancel := within(30 * time.Second)
	defer cancel()
	require.NoError(t, n.Close(ctx))
	<-n.Done()
}

// flip changes bytes of a file in place.
func flip(t *testing.T, path string, at int64, with ...byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	b := make([]byte, len(with))
	_, err = f.ReadAt(b, at)
	require.NoError(t, err)
	for i := range b {
		b[i] ^= with[i]
	}
	_, err = f.WriteAt(b, at)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// flipFree changes which page is the first free one of a bolt file.
func flipFree(t *testing.T, path string) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	at := int64(0)
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		for i := 2; at == 0; i++ {
			if p, err := tx.Page(i); err != nil || p == nil {
				return fmt.Errorf("page %d: %v", i, err)
			} else if p.Type == "freelist" && p.Count > 0 {
				at = int64(i * db.Info().PageSize)
			}
		}
		return nil
	}))
	require.NoError(t, db.Close())
	flip(t, path, at+16, 1) // after the page's header
}

func tailSegment(t *testing.T, dir string) string {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(dir, "raft", "wal", "*.wal")) // by their first entries
	require.NoError(t, err)
	return segments[len(segments)-1]
}

// valueIn returns where the value of the sixth write begins in a segment of the wal.
func valueIn(t *testing.T, segment string) int64 {
	t.Helper()
	b, err := os.ReadFile(segment)
	require.NoError(t, err)
	at := bytes.Index(b, bytes.Repeat([]byte("x"), 105))
	require.Positive(t, at)
	return int64(at)
}

// frameIn returns the offset of that write's frame, which Open reports if the frame is corrupt.
func frameIn(t *testing.T, dir string) int64 {
	t.Helper()
	segment := tailSegment(t, dir)
	value := valueIn(t, segment)
	flip(t, segment, value, 1)
	_, err := openAlone(t, dir, nil)
	require.Error(t, err)
	flip(t, segment, value, 1)
	named := regexp.MustCompile(`corrupt at offset (\d+)`).FindStringSubmatch(err.Error())
	require.NotNil(t, named, err)
	at, err := strconv.ParseInt(named[1], 10, 64)
	require.NoError(t, err)
	require.Less(t, at, value)
	require.Greater(t, at, value-200)
	return at
}

func TestOpenRestoresEarlierWrites(t *testing.T) {
	for _, kind := range []string{LogStoreWAL, LogStoreBoltDB} {
		t.Run(kind, func(t *testing.T) {
			use := func(c *Config) { c.LogStore = kind }
			dir := written(t, 20, use)
			info, err := os.Stat(dir)
			require.NoError(t, err)
			require.EqualValues(t, 0o700, info.Mode().Perm())
			n, err := openAlone(t, dir, func(c *Config) {
				use(c)
				c.InitialCluster = nil // the data directory has it from here on
			})
			require.NoError(t, err)
			defer closeNode(t, n)
			ctx, cancel := within(10 * time.Second)
			defer cancel()
			_, err = n.AwaitRead(ctx, ReadOptions{})
			require.NoError(t, err)
			item, ok, _ := n.Store().Get([]byte("key"))
			require.True(t, ok)
			require.Len(t, item.Value, 119)
		})
	}
}

func TestOpenExplainsAnInvalidConfigOrDirectory(t *testing.T) {
	ready := func(t *testing.T) string { return written(t, 1, nil) }
	empty := func(t *testing.T) string { return filepath.Join(t.TempDir(), "data") }
	for _, c := range []struct {
		name   string
		dir    func(*testing.T) string
		change func(*Config)
		err    string
	}{
		{"no id", empty, func(c *Config) { c.ID = "" }, `"" is not a valid member ID`},
		{"an id that is none", empty, func(c *Config) { c.ID = "n 1" }, `"n 1" is not a valid member ID`},
		{"no cluster", empty, func(c *Config) { c.InitialCluster = nil }, "is not initialized: specify the initial cluster"},
		{"a cluster without itself", empty, func(c *Config) { c.InitialCluster[0].ID = "n2" }, "this member, n1, is not in the list"},
		{"a cluster with itself elsewhere", empty, func(c *Config) { c.InitialCluster[0].Addr = "127.0.0.1:9" }, "listed at 127.0.0.1:9, but advertises 127.0.0.1:7171"},
		{"a member twice", empty, func(c *Config) { c.InitialCluster = append(c.InitialCluster, Peer{"n1", "127.0.0.1:2"}) }, "member n1 is listed twice"},
		{"an address twice", empty, func(c *Config) { c.InitialCluster = append(c.InitialCluster, Peer{"n2", "127.0.0.1:7171"}) }, "127.0.0.1:7171 is listed twice"},
		{"an address that is none", empty, func(c *Config) { c.InitialCluster = append(c.InitialCluster, Peer{"n2", "host"}) }, `"host" of member n2 is not HOST:PORT`},
		{"a port that is none", empty, func(c *Config) { c.InitialCluster = append(c.InitialCluster, Peer{"n2", "host:65536"}) }, `"host:65536" of member n2 is not HOST:PORT`},
		{"an unknown log store", empty, func(c *Config) { c.LogStore = "mem" }, `log store "mem"`},
		{"a timing without sense", empty, func(c *Config) { c.Timing = Timing{Heartbeat: time.Second} }, "timing"},
		{"the folder of another member", ready, func(c *Config) { c.ID = "n2" }, "belongs to member n1"},
		{"the folder of another log store", ready, func(c *Config) { c.LogStore = LogStoreBoltDB }, `has a log of kind "wal", not "boltdb"`},
		{"a folder of something else", func(t *testing.T) string {
			dir := t.TempDir()
			require.NoError(t, os.WriteFile(filepath.Join(dir, "thesis.tex"), []byte("x"), 0o600))
			return dir
		}, nil, "holds thesis.tex but no member.json"},
		{"a folder that is a file", func(t *testing.T) string {
			path := filepath.Join(t.TempDir(), "file")
			require.NoError(t, os.WriteFile(path, nil, 0o600))
			return path
		}, nil, "not a directory"},
		{"a folder of a later version", func(t *testing.T) string {
			dir := ready(t)
			require.NoError(t, os.WriteFile(filepath.Join(dir, "member.json"), []byte(`{"format":3}`), 0o600))
			return dir
		}, nil, "has format 3; this version supports up to 2"},
		{"a member.json cut short", func(t *testing.T) string {
			dir := ready(t)
			require.NoError(t, os.Truncate(filepath.Join(dir, "member.json"), 20))
			return dir
		}, nil, "member.json"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := c.dir(t)
			_, err := openAlone(t, dir, c.change)
			require.ErrorContains(t, err, c.err)
			require.NotContains(t, err.Error(), "\n")
			require.Equal(t, c.name == "the folder of another member", IsPermanent(err))
		})
	}
}

// unfinishedDir returns the data directory of a member that stopped while it waited for another initial member.
func unfinishedDir(t *testing.T) string {
	absent, err := net.Listen("tcp", testports.Address(t))
	require.NoError(t, err)
	defer absent.Close()
	dir := t.TempDir()
	n, err := openAlone(t, dir, func(c *Config) {
		c.InitialCluster = append(c.InitialCluster, Peer{ID: "n2", Addr: absent.Addr().String()})
	})
	require.NoError(t, err)
	closeNode(t, n)
	return dir
}

func TestOpenFailsWithoutDeletingRaftDataInAPartlyInitializedDirectory(t *testing.T) {
	original := written(t, 1, nil)
	require.NoError(t, os.Mkdir(filepath.Join(original, "snapshots", "2-3-4"), 0o700))
	for name, file := range map[string]string{"raft": "stable.db", "snapshots": "2-3-4"} {
		dir := unfinishedDir(t)
		require.NoError(t, os.RemoveAll(filepath.Join(dir, name)))
		require.NoError(t, os.Rename(filepath.Join(original, name), filepath.Join(dir, name)))
		_, err := openAlone(t, dir, nil)
		require.ErrorContains(t, err, "holds "+filepath.Join(name, file))
		_, err = os.Stat(filepath.Join(dir, name, file))
		require.NoError(t, err)
	}
}

func TestOpenFailsWithoutDeletingUnknownFilesInAPartlyInitializedDirectory(t *testing.T) {
	dir := unfinishedDir(t)
	require.NoError(t, os.Mkdir(filepath.Join(dir, "lost+found"), 0))
	for _, name := range []string{"backup.snapshot", "raft/raft", "raft/stable.db.bak", "snapshots/monday"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		_, err := openAlone(t, dir, nil)
		require.ErrorContains(t, err, "holds "+name)
		require.NoError(t, os.Remove(filepath.Join(dir, name)))
	}
	n, err := openAlone(t, dir, nil)
	require.NoError(t, err)
	closeNode(t, n)
}

func TestOpenRefusesADirectoryInUse(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n, err := openAlone(t, dir, nil)
	require.NoError(t, err)
	defer closeNode(t, n)
	_, err = openAlone(t, dir, nil)
	require.ErrorContains(t, err, "is in use by another process")
}

func TestOpenRefusesAPortInUse(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer ln.Close()
	dir := filepath.Join(t.TempDir(), "data")
	_, err = openAlone(t, dir, func(c *Config) {
		c.PeerListener.Close()
		c.PeerListener, c.PeerAddr = nil, ln.Addr().String()
	})
	require.ErrorContains(t, err, "peer port: listen tcp "+ln.Addr().String())
	require.NoDirExists(t, dir, "nothing was touched")
}

// After a crash during its creation, a data directory is recreated.
func TestOpenRecreatesAnUnfinishedDirectory(t *testing.T) {
	dir := unfinishedDir(t)
	require.NoError(t, os.Truncate(filepath.Join(dir, "raft", "stable.db"), 5000))
	n, err := openAlone(t, dir, nil)
	require.NoError(t, err)
	defer closeNode(t, n)
	write(t, n, 1)
}

// The directory of an unfinished join holds no data, so another member may use it. It gets a new incarnation,
// because the old one may have been admitted.
func TestOpenReusesADirectoryLeftByAFailedJoin(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	incarnations := map[string]bool{}
	for _, id := range []string{"n2", "n3", "n3"} {
		_, err := openAlone(t, dir, func(c *Config) {
			c.ID, c.InitialCluster = id, nil
			c.Join = func(r JoinRequest) (Joined, error) {
				incarnations[r.Incarnation] = true
				return Joined{}, errors.New("the id is in use")
			}
		})
		require.ErrorContains(t, err, "the id is in use")
	}
	require.Len(t, incarnations, 2)
	n, err := openAlone(t, dir, nil) // an initial member, n1
	require.NoError(t, err)
	closeNode(t, n)
}

// Open detects the corruption of any file, and names it.
func TestOpenNamesACorruptFile(t *testing.T) {
	wal, bolt := func(*Config) {}, func(c *Config) { c.LogStore = LogStoreBoltDB }
	for _, c := range []struct {
		name    string
		use     func(*Config)
		writes  int
		corrupt func(t *testing.T, dir string)
		err     string
	}{
		{"a bit of an entry in the wal", wal, 50, func(t *testing.T, dir string) {
			flip(t, tailSegment(t, dir), valueIn(t, tailSegment(t, dir)), 1)
		}, ".wal is corrupt at offset "},
		{"a frame header in the wal", wal, 50, func(t *testing.T, dir string) {
			flip(t, tailSegment(t, dir), frameIn(t, dir), 0xff)
		}, ".wal is corrupt at offset "},
		{"the wal's first frame", wal, 50, func(t *testing.T, dir string) {
			flip(t, tailSegment(t, dir), 32, 0xff)
		}, ".wal is corrupt at offset 0, after entry 0"},
		{"the wal cut short", wal, 50, func(t *testing.T, dir string) {
			require.NoError(t, os.Truncate(tailSegment(t, dir), 32))
		}, ".wal is empty or corrupt"},
		{"the wal gone", wal, 50, func(t *testing.T, dir string) {
			require.NoError(t, os.RemoveAll(filepath.Join(dir, "raft", "wal")))
		}, "wal-meta.db"},
		{"the wal's index cut short", wal, 5, func(t *testing.T, dir string) {
			require.NoError(t, os.Truncate(filepath.Join(dir, "raft", "wal", "wal-meta.db"), 5000))
		}, "wal-meta.db is corrupt"},
		{"a bit of the free list of the wal's index", wal, 5, func(t *testing.T, dir string) {
			flipFree(t, filepath.Join(dir, "raft", "wal", "wal-meta.db"))
		}, "wal-meta.db is corrupt: page"},
		{"a bit of the free list of term and vote", wal, 5, func(t *testing.T, dir string) {
			flipFree(t, filepath.Join(dir, "raft", "stable.db"))
		}, "stable.db is corrupt: page"},
		{"a bit of an entry in bolt", bolt, 50, func(t *testing.T, dir string) {
			path := filepath.Join(dir, "raft", "log.db")
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			value := bytes.Repeat([]byte("x"), 120)
			for at := range b { // in every copy that old pages hold
				if bytes.HasPrefix(b[at:], value) {
					flip(t, path, int64(at)+50, 2)
				}
			}
		}, "raft/log.db: does not match its checksum"},
		{"bolt cut short", bolt, 50, func(t *testing.T, dir string) {
			require.NoError(t, os.Truncate(filepath.Join(dir, "raft", "log.db"), 9000))
		}, "log.db is corrupt"},
		{"bolt gone", bolt, 5, func(t *testing.T, dir string) {
			require.NoError(t, os.Remove(filepath.Join(dir, "raft", "log.db")))
		}, "log.db: no such file or directory: a file is missing from the data directory"},
		{"term and vote cut short", wal, 5, func(t *testing.T, dir string) {
			require.NoError(t, os.Truncate(filepath.Join(dir, "raft", "stable.db"), 9000))
		}, "stable.db is corrupt"},
		{"term and vote gone", wal, 5, func(t *testing.T, dir string) {
			require.NoError(t, os.Remove(filepath.Join(dir, "raft", "stable.db")))
		}, "stable.db: no such file or directory"},
		{"a bit of a snapshot", wal, 0, func(t *testing.T, dir string) {
			flip(t, filepath.Join(snapshotDir(t, dir), "state.bin"), 60, 1)
		}, "snapshots/"},
		{"a snapshot's description", wal, 0, func(t *testing.T, dir string) {
			require.NoError(t, os.Truncate(filepath.Join(snapshotDir(t, dir), "meta.json"), 10))
		}, "its meta.json cannot be read"},
		{"a snapshot's index", wal, 0, func(t *testing.T, dir string) {
			replaceInMeta(t, snapshotDir(t, dir), `"Index":(\d+)`, `"Index":999`)
		}, "and index 999, which do not match its name"},
		{"another snapshot's state", wal, 0, mislabelSnapshot, "does not match its meta.json"},
		{"a snapshot's term", wal, 0, func(t *testing.T, dir string) {
			replaceInMeta(t, snapshotDir(t, dir), `"Term":\d+`, `"Term":77`)
		}, "its meta.json has term 77"},
		{"a snapshot's members", wal, 0, func(t *testing.T, dir string) {
			replaceInMeta(t, snapshotDir(t, dir), `"Configuration":`, `"Konfiguration":`)
		}, "its meta.json is invalid"},
		{"the snapshots gone", wal, 0, func(t *testing.T, dir string) {
			require.NoError(t, os.RemoveAll(filepath.Join(dir, "snapshots")))
		}, "entries are missing"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var dir string
			if c.writes > 0 {
				dir = written(t, c.writes, c.use)
			} else {
				dir = snapshotted(t)
			}
			c.corrupt(t, dir)
			_, err := openAlone(t, dir, c.use)
			require.ErrorContains(t, err, c.err)
			require.Contains(t, err.Error(), dir)
		})
	}
}

// identityIn returns the member.json of a stopped member.
func identityIn(t *testing.T, dir string) *datadir.Identity {
	t.Helper()
	d, err := datadir.Lock(dir)
	require.NoError(t, err)
	defer d.Close()
	id, err := d.Identity()
	require.NoError(t, err)
	return id
}

// bothSnapshots returns a member's two snapshots, as raft's own store finds them.
func bothSnapshots(t *testing.T, dir string) (newer, older *raft.SnapshotMeta) {
	t.Helper()
	inner, err := raft.NewFileSnapshotStoreWithLogger(dir, snapshotdir.Retained, raftlog.New(testLog(t), new(atomic.Bool)))
	require.NoError(t, err)
	metas, err := inner.List()
	require.NoError(t, err)
	require.Len(t, metas, 2, "the scenario: there is an older one")
	return metas[0], metas[1]
}

// snapshotDir returns the newer snapshot's directory.
func snapshotDir(t *testing.T, dir string) string {
	t.Helper()
	newer, _ := bothSnapshots(t, dir)
	return filepath.Join(dir, "snapshots", newer.ID)
}

// replaceInMeta changes a snapshot's meta.json, and leaves it without a checksum, as the first release writes it.
func replaceInMeta(t *testing.T, dir, old, new string) {
	t.Helper()
	path := filepath.Join(dir, "meta.json")
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	changed := regexp.MustCompile(old).ReplaceAll(b, []byte(new))
	require.NotEqual(t, string(b), string(changed))
	changed = regexp.MustCompile(`,"Checksum":"\w+"`).ReplaceAll(changed, nil)
	require.NoError(t, os.WriteFile(path, changed, 0o600))
}

// renameSnapshot renames a data directory's snapshot, including in its meta.json.
func renameSnapshot(t *testing.T, dir, name string) {
	t.Helper()
	replaceInMeta(t, dir, filepath.Base(dir), name)
	require.NoError(t, os.Rename(dir, filepath.Join(filepath.Dir(dir), name)))
}

// mislabelSnapshot changes the newest snapshot's name and metadata, but not its state, to end at entry 999.
func mislabelSnapshot(t *testing.T, dir string) {
	t.Helper()
	newest := snapshotDir(t, dir)
	replaceInMeta(t, newest, `"Index":(\d+)`, `"Index":999`)
	term, _, _ := strings.Cut(filepath.Base(newest), "-")
	renameSnapshot(t, newest, term+"-999-1")
}

// Open removes a snapshot that a crash left unfinished.
func TestOpenRemovesUnfinishedSnapshots(t *testing.T) {
	dir := snapshotted(t)
	tmp := filepath.Join(dir, "snapshots", "2-99-1790000000000.tmp")
	require.NoError(t, os.MkdirAll(tmp, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(tmp, "state.bin"), []byte("half"), 0o600))
	n, err := openAlone(t, dir, nil)
	require.NoError(t, err)
	closeNode(t, n)
	require.NoDirExists(t, tmp)
}

// A snapshot from a deposed leader may have a higher term than the member has stored. The member starts, and
// adopts that term.
func TestOpenAcceptsASnapshotOfALaterTerm(t *testing.T) {
	dir := snapshotted(t)
	path := snapshotDir(t, dir)
	term, rest, _ := strings.Cut(filepath.Base(path), "-")
	replaceInMeta(t, path, `"Term":`+term, `"Term":77`)
	replaceInMeta(t, path, `"ID":"`+term+"-", `"ID":"77-`)
	require.NoError(t, os.Rename(path, filepath.Join(filepath.Dir(path), "77-"+rest)))
	n, err := openAlone(t, dir, nil)
	require.NoError(t, err)
	defer closeNode(t, n)
	require.GreaterOrEqual(t, n.raft.CurrentTerm(), uint64(77))
	write(t, n, 1)
}

// A torn last write is accepted as the result of a crash, unless the member had recorded it as committed.
func TestOpenAcceptsATornLastWriteUnlessItWasRecordedAsCommitted(t *testing.T) {
	dir := written(t, 1, nil)
	n, err := openAlone(t, dir, nil)
	require.NoError(t, err)
	write(t, n, 1)
	stable := filepath.Join(dir, "raft", "stable.db")
	beforeTheWrite, err := os.ReadFile(stable)
	require.NoError(t, err)
	write(t, n, 20)
	closeNode(t, n)
	path := tailSegment(t, dir)
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	flip(t, path, int64(len(bytes.TrimRight(b, "\x00")))-48, 0xff) // within the last batch

	_, err = openAlone(t, dir, nil)
	require.ErrorIs(t, err, errRolledBack)
	require.ErrorContains(t, err, "once held committed entry")

	require.NoError(t, os.WriteFile(stable, beforeTheWrite, 0o600))
	n, err = openAlone(t, dir, nil)
	require.NoError(t, err)
	defer closeNode(t, n)
	write(t, n, 1)
}

// Close leaves no connection open, though raft's transport pools some.
func TestCloseClosesThePeerListenerAndAllPeerConnections(t *testing.T) {
	nodes := realCluster(t, 3, nil)
	ctx, cancel := within(20 * time.Second)
	defer cancel()
	_, err := nodes[0].Propose(ctx, []*trivetpb.Command{put("k", "v")})
	require.NoError(t, err)
	for _, n := range nodes {
		_, err := n.AwaitRead(ctx, ReadOptions{})
		require.NoError(t, err)
	}
	open := func(n *Node) int { return len(n.port.Connections()) }
	for _, n := range nodes {
		require.NotZero(t, open(n), "the scenario: members are connected")
	}
	for _, n := range nodes {
		stopped, done := context.WithCancel(ctx)
		done()
		n.Close(stopped)
		require.Zero(t, open(n))
		_, err := net.DialTimeout("tcp", n.port.Ln.Addr().String(), time.Second)
		require.Error(t, err)
	}
}

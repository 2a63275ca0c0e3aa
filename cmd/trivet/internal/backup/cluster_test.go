package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/backup/target"
	"trivet/internal/logstream"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// cluster is a fake Source that is backed by one store, in virtual time.
type cluster struct {
	mu      sync.Mutex
	id      string
	state   *store.Store
	entries []logstream.Entry // the log, from index first on
	first   uint64
	clock   uint64
	ends    []uint64      // the revision after each command
	written chan struct{} // closed at the next entry
	err     error         // if not nil, every call fails with it
	ahead   time.Duration // how far the leader's clock is ahead
	// snapshotErr is the error of snapshots, if not nil.
	snapshotErr error
}

func newCluster(t testing.TB, seed uint64) *cluster {
	c := &cluster{id: "c", state: store.New(), first: 1, written: make(chan struct{})}
	c.apply(t, &trivetpb.Command{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{Term: 1, Seed: seed,
		Settings: &trivetpb.Settings{Level: store.Level, HistoryRevisions: 200, HistoryMs: 1 << 40}}}})
	return c
}

func put(key, value string) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte(key), Value: []byte(value)}}}}}
}

// apply writes an entry.
func (c *cluster) apply(t testing.TB, commands ...*trivetpb.Command) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock++
	data, err := (&trivetpb.Entry{ClockMs: c.clock, Commands: commands}).MarshalVT()
	require.NoError(t, err)
	e := logstream.Entry{Index: c.state.Index() + 1, At: time.Now().Add(c.ahead), Data: data}
	entry := &trivetpb.Entry{}
	require.NoError(t, entry.UnmarshalVT(bytes.Clone(data)))
	results, err := c.state.Apply(e.Index, entry)
	require.NoError(t, err)
	for _, r := range results {
		c.ends = append(c.ends, r.Revision)
	}
	c.entries = append(c.entries, e)
	close(c.written)
	c.written = make(chan struct{})
}

// rollBack discards the entries after an index. The cluster then elects a leader and writes n other entries, all before
// any reader notices.
func (c *cluster) rollBack(t testing.TB, index uint64, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := replayer{state: store.New()}
	kept := append(c.entries[:index:index], logstream.Entry{Index: index + 1, At: time.Now(), Kind: logstream.Other})
	for _, e := range kept {
		e.Data = bytes.Clone(e.Data)
		require.NoError(t, p.apply(e))
	}
	fork := &cluster{state: p.state, entries: kept, clock: index + 1, written: make(chan struct{})}
	for range n {
		fork.apply(t, put("after", "rollback"), put("n", "0"))
	}
	c.state, c.entries, c.clock = fork.state, fork.entries, fork.clock
}

// forget compacts the log up to an entry.
func (c *cluster) forget(upTo uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries, c.first = c.entries[upTo+1-c.first:], upTo+1
}

func (c *cluster) fail(err error) {
	c.mu.Lock()
	c.err = err
	c.mu.Unlock()
}

func (c *cluster) failSnapshots(err error) {
	c.mu.Lock()
	c.snapshotErr = err
	c.mu.Unlock()
}

func (c *cluster) snapshot(t testing.TB) []byte {
	t.Helper()
	var b bytes.Buffer
	require.NoError(t, c.SnapshotSave(t.Context(), &b, nil))
	return b.Bytes()
}

func (c *cluster) SnapshotSave(_ context.Context, w io.Writer, progress func(int64)) error {
	c.mu.Lock()
	err := errors.Join(c.err, c.snapshotErr)
	v, verr := c.state.View(0)
	c.mu.Unlock()
	if err != nil || verr != nil {
		return errors.Join(err, verr)
	}
	defer v.Close()
	if err := v.WriteSnapshot(w); err != nil {
		return err
	}
	if progress != nil {
		progress(1)
	}
	return nil
}

func (c *cluster) LogSave(ctx context.Context, from uint64, wait time.Duration, w io.Writer) error {
	over := time.NewTimer(wait)
	defer over.Stop()
	began := false
	var state *store.Store
	for {
		c.mu.Lock()
		if began && state != c.state { // the members were restarted
			c.mu.Unlock()
			return nil
		}
		state = c.state
		next, err, written := c.first+uint64(len(c.entries)), c.err, c.written
		if from == 0 {
			from = next
		}
		switch {
		case err != nil:
		case from > next:
			err = client.ErrFutureRevision
		case from < c.first:
			err = client.ErrCompacted
		}
		var out []byte
		if err == nil {
			if !began {
				out = logstream.AppendHeader(nil, logstream.Header{Cluster: c.id, Seed: c.state.Seed(), First: from})
				began = true
			}
			for ; from < next && len(out) < segmentBytes; from++ {
				out = logstream.AppendEntry(out, c.entries[from-c.first])
			}
		}
		c.mu.Unlock()
		if err != nil {
			return err
		}
		if _, err := w.Write(out); err != nil {
			return err
		}
		if wait == 0 || len(out) >= segmentBytes {
			return nil
		}
		select {
		case <-written:
		case <-over.C:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// memory is a target in memory, which fails on demand.
type memory struct {
	mu      sync.Mutex
	objects map[string][]byte
	err     error // if not nil, every call fails with it
	// garbles is how many snapshots are corrupted in transit.
	garbles int
	// readOnly rejects writes, and denied is a prefix that cannot be listed.
	readOnly bool
	denied   string
	// locked rejects removals.
	locked bool
	// capacity, if not nil, limits the total size of the objects. Each object counts one extra byte for its
	// name.
	capacity *int
	opens    []string
}

// limit leaves the target with that many free bytes, which may be negative.
func (m *memory) limit(free int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.capacity = new(m.used() + free)
}

func (m *memory) used() (n int) {
	for _, b := range m.objects {
		n += 1 + len(b)
	}
	return n
}

// opened returns how often objects whose names contain part were read.
func (m *memory) opened(part string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return strings.Count(strings.Join(m.opens, " "), part)
}

func newMemory() *memory { return &memory{objects: map[string][]byte{}} }

func (m *memory) String() string { return "memory" }

func (m *memory) fail(err error) {
	m.mu.Lock()
	m.err = err
	m.mu.Unlock()
}

func (m *memory) Create(_ context.Context, name string, r io.ReaderAt, size int64) error {
	b, err := io.ReadAll(io.NewSectionReader(r, 0, size))
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil || m.err != nil {
		return errors.Join(err, m.err)
	}
	if m.readOnly {
		return fs.ErrPermission
	}
	if _, there := m.objects[name]; there {
		return target.ErrExists
	}
	if m.capacity != nil && m.used()+1+len(b) > *m.capacity {
		return target.ErrFull
	}
	if m.garbles > 0 && strings.Contains(name, "/full/") {
		m.garbles--
		b[len(b)/2] ^= 1
	}
	m.objects[name] = b
	return nil
}

func (m *memory) Open(_ context.Context, name string) (io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.opens = append(m.opens, name)
	b, there := m.objects[name]
	if !there {
		return nil, target.ErrMissing
	}
	return io.NopCloser(bytes.NewReader(b)), m.err
}

func (m *memory) List(_ context.Context, prefix, after string) ([]target.Object, error) {
	if m.denied != "" && strings.HasPrefix(prefix, m.denied) {
		return nil, fs.ErrPermission
	}
	var found []target.Object
	for _, name := range m.names() {
		if strings.HasPrefix(name, prefix) && name > after {
			m.mu.Lock()
			found = append(found, target.Object{Name: name, Size: int64(len(m.objects[name]))})
			m.mu.Unlock()
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return found, m.err
}

func (m *memory) Dirs(context.Context) ([]string, error) {
	var dirs []string
	for _, name := range m.names() {
		dir, _, _ := strings.Cut(name, "/")
		if len(dirs) == 0 || dirs[len(dirs)-1] != dir {
			dirs = append(dirs, dir)
		}
	}
	return dirs, nil
}

func (m *memory) Remove(_ context.Context, name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.locked {
		return fs.ErrPermission
	}
	delete(m.objects, name)
	return m.err
}

// names returns the names of all objects, in order.
func (m *memory) names() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return sortedKeys(m.objects)
}

// of returns the names that contain part.
func (m *memory) of(part string) []string {
	var found []string
	for _, name := range m.names() {
		if strings.Contains(name, part) {
			found = append(found, name)
		}
	}
	return found
}

// change changes the content of an object.
func (m *memory) change(name string, f func([]byte) []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.objects[name] = f(bytes.Clone(m.objects[name]))
}

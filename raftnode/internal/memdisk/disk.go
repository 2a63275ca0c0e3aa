package memdisk

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"trivet/raftnode/internal/logentry"

	"github.com/hashicorp/raft"
)

// Disk is an in-memory log, stable store and snapshot store that holds only synced data. Writes
// take time and can be made to fail or hang.
type Disk struct {
	Mu      sync.Mutex
	Entries map[uint64]*raft.Log
	First   uint64
	Last    uint64
	Kv      map[string][]byte
	Snaps   []*simSnapshot
	Delay   func() time.Duration // duration of each sync
	Failing error                // if set, writes other than DeleteRange fail with it
	Hang    chan struct{}        // if set, writes wait until it is closed
	Writes  int
}

func New() *Disk {
	return &Disk{
		Entries: map[uint64]*raft.Log{}, Kv: map[string][]byte{},
		Delay: func() time.Duration { return 300 * time.Microsecond },
	}
}

// Clone returns a copy of what is synced, like a volume snapshot.
func (d *Disk) Clone() *Disk {
	d.Mu.Lock()
	defer d.Mu.Unlock()
	return &Disk{Entries: maps.Clone(d.Entries), First: d.First, Last: d.Last, Kv: maps.Clone(d.Kv), Snaps: slices.Clone(d.Snaps), Delay: d.Delay}
}

// sync applies the configured delay and faults to a write.
func (d *Disk) sync() error {
	d.Mu.Lock()
	d.Writes++
	delay, hang, err := d.Delay(), d.Hang, d.Failing
	d.Mu.Unlock()
	if hang != nil {
		<-hang
	}
	time.Sleep(delay)
	return err
}

func (d *Disk) FirstIndex() (uint64, error) { d.Mu.Lock(); defer d.Mu.Unlock(); return d.First, nil }
func (d *Disk) LastIndex() (uint64, error)  { d.Mu.Lock(); defer d.Mu.Unlock(); return d.Last, nil }

func (d *Disk) GetLog(index uint64, l *raft.Log) error {
	d.Mu.Lock()
	defer d.Mu.Unlock()
	e := d.Entries[index]
	if e == nil {
		return raft.ErrLogNotFound
	}
	*l = *e
	return nil
}

func (d *Disk) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

func (d *Disk) StoreLogs(logs []*raft.Log) error {
	if err := d.sync(); err != nil {
		return err
	}
	d.Mu.Lock()
	defer d.Mu.Unlock()
	for _, l := range logs { // like raft-wal, reject gaps
		if d.Last != 0 && l.Index != d.Last+1 {
			return fmt.Errorf("entry %d after %d", l.Index, d.Last)
		}
		c := *l
		c.Data = bytes.Clone(l.Data)
		d.Entries[l.Index] = &c
		d.Last = l.Index
		if d.First == 0 {
			d.First = l.Index
		}
	}
	return nil
}

func (d *Disk) DeleteRange(from, to uint64) error {
	d.Mu.Lock()
	defer d.Mu.Unlock()
	for i := from; i <= to; i++ {
		delete(d.Entries, i)
	}
	if from <= d.First {
		d.First = to + 1
	}
	if to >= d.Last {
		d.Last = from - 1
	}
	if len(d.Entries) == 0 {
		d.First, d.Last = 0, 0
	}
	return nil
}

func (d *Disk) Set(key, value []byte) error {
	if err := d.sync(); err != nil {
		return err
	}
	d.Mu.Lock()
	defer d.Mu.Unlock()
	d.Kv[string(key)] = bytes.Clone(value)
	return nil
}

func (d *Disk) Get(key []byte) ([]byte, error) {
	d.Mu.Lock()
	defer d.Mu.Unlock()
	v, ok := d.Kv[string(key)]
	if !ok {
		return nil, errors.New("not found")
	}
	return v, nil
}

func (d *Disk) SetUint64([]byte, uint64) error   { panic("raft writes through raftstore.Stable") }
func (d *Disk) GetUint64([]byte) (uint64, error) { panic("raft reads through raftstore.Stable") }

type simSnapshot struct {
	Meta raft.SnapshotMeta
	data []byte
}

// Snapshots is the disk's snapshot store. A snapshot becomes visible when it is closed.
type Snapshots struct{ Disk *Disk }

func (s Snapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	return &simSink{d: s.Disk, meta: raft.SnapshotMeta{
		ID: fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixNano()), Version: version, Index: index, Term: term,
		Configuration: c, ConfigurationIndex: cIndex,
	}}, nil
}

func (s Snapshots) List() ([]*raft.SnapshotMeta, error) {
	s.Disk.Mu.Lock()
	defer s.Disk.Mu.Unlock()
	if len(s.Disk.Snaps) == 0 {
		return nil, nil
	}
	m := s.Disk.Snaps[len(s.Disk.Snaps)-1].Meta
	return []*raft.SnapshotMeta{&m}, nil
}

func (s Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.Disk.Mu.Lock()
	defer s.Disk.Mu.Unlock()
	for _, snap := range s.Disk.Snaps {
		if snap.Meta.ID == id {
			m := snap.Meta
			return &m, io.NopCloser(bytes.NewReader(snap.data)), nil
		}
	}
	return nil, nil, fmt.Errorf("no snapshot %s", id)
}

type simSink struct {
	d    *Disk
	meta raft.SnapshotMeta
	buf  bytes.Buffer
}

func (s *simSink) Write(b []byte) (int, error) { return s.buf.Write(b) }
func (s *simSink) ID() string                  { return s.meta.ID }
func (s *simSink) Cancel() error               { return nil }
func (s *simSink) Close() error {
	if err := s.d.sync(); err != nil {
		return err
	}
	s.d.Mu.Lock()
	defer s.d.Mu.Unlock()
	s.meta.Size = int64(s.buf.Len())
	s.d.Snaps = append(s.d.Snaps, &simSnapshot{s.meta, s.buf.Bytes()})
	slices.SortFunc(s.d.Snaps, func(a, b *simSnapshot) int { // the order of raft.FileSnapshotStore
		return cmp.Or(cmp.Compare(a.Meta.Term, b.Meta.Term), cmp.Compare(a.Meta.Index, b.Meta.Index))
	})
	return nil
}

// Entry returns an entry as proposed by the leader of term proposedIn.
func Entry(index, term, proposedIn uint64, data string) *raft.Log {
	return &raft.Log{
		Index: index, Term: term, Type: raft.LogCommand, Data: []byte(data),
		Extensions: logentry.Meta{Term: proposedIn, Proposer: 1, Seq: index}.Encode([]byte(data)),
	}
}

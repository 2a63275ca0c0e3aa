package raftnode

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/sizing"
	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/disk"
	"trivet/store"
)

// smallDisk is a single member on its own file system.
type smallDisk struct {
	*Node
	t   *testing.T
	dir string
	// rescuing, if set, is called when the log measures the disk during a rescue.
	rescuing *atomic.Pointer[func()]
}

// onSmallDisk has no Sizing, so no periodic check frees space first or refuses the writes.
func onSmallDisk(t *testing.T) smallDisk { return onSmallDiskWith(t, nil) }

func onSmallDiskWith(t *testing.T, sized *Sizing, changes ...func(*Config)) smallDisk {
	dir := t.TempDir()
	if err := syscall.Mount("trivet-test", dir, "tmpfs", 0, fmt.Sprint("size=", sizing.MinDisk)); err != nil {
		t.Skipf("mounting a small file system needs root: %v", err)
	}
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	d, space := smallDisk{t: t, dir: dir, rescuing: new(atomic.Pointer[func()])}, disk.SpaceOf(dir)
	n, err := openAlone(t, filepath.Join(dir, "data"), func(c *Config) {
		c.DiskTimeout, c.Sizing = time.Minute, sized
		c.space = func() (free, size uint64) {
			if f := d.rescuing.Load(); f != nil && d.disk.Rescuing() {
				(*f)()
			}
			return space.Bytes()
		}
		for _, change := range changes {
			change(c)
		}
	})
	d.Node = n
	require.NoError(t, err)
	t.Cleanup(func() { closeNode(t, n) })
	write(t, n, 5)
	return d
}

// leave takes all free space but the given MiB, as another program would.
func (d smallDisk) leave(mib int64) {
	f, err := os.Create(filepath.Join(d.dir, "clutter"))
	require.NoError(d.t, err)
	defer f.Close()
	var s syscall.Statfs_t
	require.NoError(d.t, syscall.Statfs(d.dir, &s))
	err = syscall.EINTR
	for err == syscall.EINTR {
		err = syscall.Fallocate(int(f.Fd()), 0, 0, int64(s.Bavail)*int64(s.Bsize)-mib<<20)
	}
	require.NoError(d.t, err)
}

// begin writes the given MiB of a snapshot that is never restored.
func (d smallDisk) begin(mib int) raft.SnapshotSink {
	sink, err := d.snaps.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, nil)
	require.NoError(d.t, err)
	zeros := make([]byte, 1<<20)
	for range mib {
		_, err := sink.Write(zeros)
		require.NoError(d.t, err)
	}
	return sink
}

func (d smallDisk) fillSegment() {
	value := strings.Repeat("x", 1<<20)
	for range sizing.SegmentBytes>>20 + 2 {
		require.Nil(d.t, simPut(d.Node, "k", value, time.Minute))
	}
}

func TestPreviousSnapshotIsDeletedToFitTheLogOrANewSnapshot(t *testing.T) {
	longtest.Skip(t)
	for consumer, take64MiB := range map[string]func(smallDisk){
		"log":      smallDisk.fillSegment,
		"snapshot": func(d smallDisk) { require.NoError(d.t, d.begin(64).Close()) },
	} {
		for _, beingSent := range []bool{false, true} {
			t.Run(fmt.Sprint(consumer, "/being sent=", beingSent), func(t *testing.T) {
				d := onSmallDisk(t)
				previous := d.begin(40)
				require.NoError(t, previous.Close())
				if beingSent {
					defer d.snaps.OpenState(previous.ID()).Close()
				}
				require.NoError(t, d.begin(0).Close())
				d.leave(40)
				take64MiB(d)
			})
		}
	}
}

func TestLogContinuesInASpareFileAfterAnotherProgramFillsTheDisk(t *testing.T) {
	longtest.Skip(t)
	d := onSmallDisk(t)
	d.fillSegment()
	d.fillSegment()
	require.NoError(t, d.takeSnapshot())
	require.Eventually(t, func() bool { return !d.storage.WAL.Freeing() }, time.Minute, time.Millisecond)
	d.leave(30)
	d.fillSegment()
}

func TestPreviousAndUnfinishedSnapshotsAreKeptWhileTheDiskHasSpace(t *testing.T) {
	d := onSmallDisk(t)
	previous := d.begin(1)
	require.NoError(t, previous.Close())
	require.NoError(t, d.begin(0).Close())
	unfinished := d.begin(8)
	d.fillSegment()
	require.DirExists(t, filepath.Join(d.snaps.Where, previous.ID()))
	require.NoError(t, unfinished.Close())
}

func TestASlowSnapshotIsAbortedIfTheLogNeedsItsSpace(t *testing.T) {
	longtest.Skip(t)
	d := onSmallDisk(t)
	sink := d.begin(40)
	d.leave(40)
	ended := make(chan error, 1)
	go func() {
		var err error
		for tick := time.Tick(time.Millisecond); err == nil; <-tick {
			_, err = sink.Write([]byte{0})
		}
		sink.Cancel()
		ended <- err
	}()
	d.fillSegment()
	require.ErrorIs(t, <-ended, syscall.ENOSPC)
	require.NoError(t, d.snapshot(), "the next one may try again")
}

func TestSnapshotCompletedWhileTheLogAwaitsDiskSpaceFreesThePreviousOne(t *testing.T) {
	longtest.Skip(t)
	d := onSmallDisk(t)
	previous := d.begin(40)
	require.NoError(t, previous.Close())
	defer d.snaps.OpenState(previous.ID()).Close() // it is being sent
	syncing := d.begin(0)
	d.leave(40)
	closed := make(chan error, 1)
	complete := sync.OnceFunc(func() { go func() { closed <- syncing.Close() }() })
	d.rescuing.Store(&complete)
	d.fillSegment()
	complete()
	require.NoError(t, <-closed)
}

func TestLogOnAFullDiskWaitsForAReaderToReleaseADeletedSnapshot(t *testing.T) {
	longtest.Skip(t)
	d := onSmallDisk(t)
	previous := d.begin(40)
	require.NoError(t, previous.Close())
	state := d.snaps.OpenState(previous.ID())
	defer state.Close()
	file, err := state.Reader.(*os.File).SyscallConn()
	require.NoError(t, err)
	reading, polls := make(chan struct{}), make(chan struct{})
	go file.Control(func(uintptr) { // keeps the descriptor open, like a read in flight
		close(reading)
		for range 4 {
			select {
			case <-polls:
			case <-t.Context().Done():
			}
		}
	})
	<-reading
	require.NoError(t, d.begin(0).Close())
	d.leave(40)
	d.rescuing.Store(new(func() {
		select {
		case polls <- struct{}{}:
		default:
		}
	}))
	d.fillSegment()
}

func TestDiskCountsAsFullUntilAFailedSnapshotWouldFit(t *testing.T) {
	longtest.Skip(t)
	d := onSmallDiskWith(t, &Sizing{Quota: QuotaFixed})
	longLog := filepath.Join(d.cfg.DataDir, "raft", "sparse")
	require.NoError(t, os.WriteFile(longLog, nil, 0o600))
	require.NoError(t, os.Truncate(longLog, 3*sizing.SegmentBytes))
	d.disk.Postpone()
	require.Eventually(t, func() bool { return d.disk.Budget().LogBytes > 48<<20 }, time.Minute, 10*time.Millisecond)
	value := make([]byte, 1<<20)
	for i := range 24 {
		rand.Read(value)
		require.Nil(t, simPut(d.Node, fmt.Sprint(i), string(value), time.Minute))
	}
	d.leave(20)
	require.ErrorContains(t, d.snapshot(), "no space")
	fullIs := func(want bool) func() bool { return func() bool { return d.resources().DiskFull == want } }
	require.Eventually(t, fullIs(true), time.Minute, 10*time.Millisecond, "the log cannot be compacted, so its space does not count")
	d.leave(60)
	require.Eventually(t, fullIs(false), time.Minute, 10*time.Millisecond)
}

// receive transfers a leader's snapshot of the given MiB, and discards it.
func (d smallDisk) receive(mib int) (unread int, err error) {
	data := bytes.NewReader(make([]byte, mib<<20))
	release, err := d.snaps.Receive(&raft.InstallSnapshotRequest{
		SnapshotVersion: raft.SnapshotVersionMax, LastLogIndex: 100, LastLogTerm: 1, Size: data.Size(),
		Configuration: raft.EncodeConfiguration(raft.Configuration{}),
	}, data)
	if err == nil {
		release()
	}
	return data.Len() >> 20, err
}

func TestSnapshotTransferThatCannotFitIsRefusedUnread(t *testing.T) {
	d := onSmallDisk(t)
	require.NoError(t, d.begin(20).Close())
	require.NoError(t, d.begin(0).Close())
	d.leave(20)
	_, err := d.receive(30)
	require.NoError(t, err, "the previous snapshot gives way")
	unread, err := d.receive(50)
	require.ErrorContains(t, err, "it needs 55 MiB of disk space")
	require.Equal(t, 50, unread)
}

// onSpoolingDisk returns a member that spools every staged file.
func onSpoolingDisk(t *testing.T) smallDisk {
	d := onSmallDiskWith(t, nil, func(c *Config) { withLargeStates(c, func(*loadFaults) {}) })
	require.Eventually(t, func() bool { return d.store.Level() >= store.MinLevel }, time.Minute, time.Millisecond)
	return d
}

func (d smallDisk) stage(mib int64) {
	for i := range uint64(mib) {
		chunk := &trivetpb.RestoreChunk{Upload: 1, Offset: i << 20, Data: bytes.Repeat([]byte{byte(i)}, 1<<20)}
		require.True(d.t, propose(d.t.Context(), d.Node, chunk), "chunk %d: %v", i, d.Err())
	}
}

func (d smallDisk) freeMiB() uint64 {
	free, _ := disk.SpaceOf(d.dir).Bytes()
	return free >> 20
}

// A member that falls behind during an upload never applies its end.
func TestRestoreSpoolFileIsEvictedToFitTheLeadersSnapshot(t *testing.T) {
	d := onSpoolingDisk(t)
	d.stage(8)
	d.leave(8)
	_, err := d.receive(2)
	require.NoError(t, err)
	_, err = d.receive(20)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.LessOrEqual(t, d.freeMiB(), uint64(8), "it stays if its space is not needed, or not enough")
	_, err = d.receive(12)
	require.NoError(t, err)
}

// A view may still read the spool, so Close leaves it to the garbage collector.
func TestViewOfAnUploadedBackupStaysReadableAfterClose(t *testing.T) {
	d := onSpoolingDisk(t)
	d.stage(2)
	view, err := d.store.View(0)
	require.NoError(t, err)
	defer view.Close()
	closeNode(t, d.Node)
	require.NoError(t, view.WriteSnapshot(io.Discard))
}

func TestRestoreSpoolFileMovesToMemoryOnAFullDisk(t *testing.T) {
	longtest.Skip(t)
	for name, c := range map[string]struct {
		freeMiB, fileMiB, leftMiB int64
	}{
		"both fit":                {90, 20, 70},
		"the log needs a segment": {100, 70, 36},
		"the spool fills it":      {10, 20, 10},
	} {
		t.Run(name, func(t *testing.T) {
			d := onSpoolingDisk(t)
			d.leave(c.freeMiB)
			d.stage(c.fileMiB)
			require.InDelta(t, c.leftMiB, d.freeMiB(), 3, "free MiB")
			view, err := d.store.View(0)
			require.NoError(t, err)
			defer view.Close()
			require.NoError(t, view.WriteSnapshot(io.Discard), "it checks every chunk")
		})
	}
}

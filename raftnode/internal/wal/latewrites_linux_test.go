package wal

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"trivet/jepsen-lite/disk"
)

// A write to the log is still pending after its process has died. The next process must wait for it, or it
// could overwrite acknowledged entries.
func TestOpenWaitsForADeadProcessesWrite(t *testing.T) {
	switch {
	case os.Getenv("LATE_WRITER") != "":
		lateWriter(t)
	case os.Getenv("LATE_WRITE") != "":
		require.NoError(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
		lateWrite(t)
	default:
		// A private mount namespace leaves nothing behind, however the test ends.
		inside := exec.Command("/proc/self/exe", "-test.run", "^TestOpenWaitsForADeadProcessesWrite$", "-test.v")
		inside.Env = append(os.Environ(), "LATE_WRITE=1")
		inside.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
		out, err := inside.CombinedOutput()
		switch {
		case errors.Is(err, syscall.EPERM):
			t.Skip("no mounts of its own: ", err)
		case bytes.Contains(out, []byte("--- SKIP")):
			t.Skip(string(out))
		}
		require.NoError(t, err, string(out))
	}
}

func lateWrite(t *testing.T) {
	v, err := disk.NewVolume(160 << 20)
	if err != nil {
		t.Skip("there is no disk here whose writes can be kept: ", err)
	}
	dir := t.TempDir()
	require.NoError(t, v.Mount(dir))
	defer func() { require.NoError(t, v.Close()) }()
	wal := filepath.Join(dir, "wal")
	require.NoError(t, os.Mkdir(wal, 0o700))

	writer := exec.Command("/proc/self/exe", "-test.run", "^TestOpenWaitsForADeadProcessesWrite$")
	writer.Env = append(os.Environ(), "LATE_WRITER="+wal)
	writer.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, err := writer.StdinPipe()
	require.NoError(t, err)
	out, err := writer.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, writer.Start())
	_, err = out.Read(make([]byte, 1)) // it has two entries
	require.NoError(t, err)
	if err := v.Keep(writer.Process.Pid); err != nil {
		require.NoError(t, writer.Process.Kill())
		writer.Wait()
		t.Skip("no writes can be kept here: ", err)
	}
	path := tailSegmentIn(t, wal)
	before, err := os.Stat(path)
	require.NoError(t, err)
	_, err = in.Write([]byte("x")) // it writes the third
	require.NoError(t, err)
	eventually(t, func() bool { // the kernel notes the time, then takes the write
		info, err := os.Stat(path)
		require.NoError(t, err)
		return info.ModTime() != before.ModTime()
	})
	require.NoError(t, writer.Process.Kill())
	writer.Wait()

	opened := make(chan *Log, 1)
	go func() {
		l, err := Open(wal, hclog.NewNullLogger())
		if err != nil {
			t.Error(err)
		}
		opened <- l
	}()
	var l *Log
	eventually(t, func() bool {
		select {
		case l = <-opened:
			return true
		default:
			return waitsForWrites(t)
		}
	})
	if l == nil {
		require.NoError(t, v.Finish())
		l = <-opened
	}
	require.NotNil(t, l)
	last, err := l.LastIndex()
	require.NoError(t, err)
	for i := range uint64(5) {
		require.NoError(t, l.StoreLog(lateEntry(last+1+i, 'n')))
	}
	require.NoError(t, l.Close())
	require.NoError(t, v.Finish())
	// If Open did not wait for the write, it lands now.
	require.NoError(t, os.Truncate(path, before.Size()+blockBytes))
	require.NoError(t, os.Truncate(path, before.Size()))

	l, err = Open(wal, hclog.NewNullLogger())
	require.NoError(t, err)
	defer l.Close()
	got, err := l.LastIndex()
	require.NoError(t, err)
	require.Equal(t, last+5, got, "entries that were acknowledged")
	for i := range uint64(5) {
		var e raft.Log
		require.NoError(t, l.GetLog(last+1+i, &e))
		require.Equal(t, lateEntry(last+1+i, 'n').Data, e.Data)
	}
}

func lateEntry(index uint64, with byte) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Data: bytes.Repeat([]byte{with}, 300)}
}

// lateWriter is the process that is killed.
func lateWriter(t *testing.T) {
	l, err := Open(os.Getenv("LATE_WRITER"), hclog.NewNullLogger())
	require.NoError(t, err)
	require.NoError(t, l.StoreLog(lateEntry(1, 'o')))
	require.NoError(t, l.StoreLog(lateEntry(2, 'o')))
	fmt.Print("x")
	_, err = os.Stdin.Read(make([]byte, 1))
	require.NoError(t, err)
	l.StoreLog(lateEntry(3, 'o')) // does not return
}

// waitsForWrites reports whether a thread of this process is waiting for direct writes to a file.
func waitsForWrites(t *testing.T) bool {
	places, err := filepath.Glob("/proc/self/task/*/wchan")
	require.NoError(t, err)
	for _, place := range places {
		if b, err := os.ReadFile(place); err == nil && bytes.Contains(b, []byte("dio_wait")) {
			return true
		}
	}
	return false
}

// eventually polls until f returns true.
func eventually(t *testing.T, f func() bool) {
	t.Helper()
	for begin := time.Now(); !f(); time.Sleep(time.Millisecond) {
		if time.Since(begin) > time.Minute {
			t.Fatal("it does not come")
		}
	}
}

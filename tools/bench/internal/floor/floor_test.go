package floor

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// connect returns the ends of a connection. They are closed after the test, so one that is to end earlier is shut down.
func connect(t *testing.T) (Socket, Socket) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer listener.Close()
	detach := func(conn *net.TCPConn, err error) Socket {
		require.NoError(t, err)
		s, err := Detach(conn)
		require.NoError(t, err)
		require.NoError(t, s.SetTimeout(time.Minute)) // so that a test fails instead of hanging
		t.Cleanup(func() { s.Close() })
		return s
	}
	return detach(net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))), detach(listener.AcceptTCP())
}

func shutDown(t *testing.T, s Socket) { require.NoError(t, unix.Shutdown(int(s), unix.SHUT_WR)) }

// create returns a file, and what reads it from the disk.
func create(t *testing.T) (*File, func() []byte) {
	path := filepath.Join(t.TempDir(), "log")
	file, err := Create(path)
	if errors.Is(err, ErrNoDisk) {
		t.Skip(err)
	}
	require.NoError(t, err)
	t.Cleanup(func() { file.Close() })
	return file, func() []byte {
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		return content
	}
}

// start runs f, and returns what waits for its error.
func start(f func() error) func() error {
	ended := make(chan error, 1)
	go func() { ended <- f() }()
	return func() error { return <-ended }
}

// putAlone sends a batch of one put.
func putAlone(leader Socket, key, value []byte) error {
	c := NewClient(leader)
	defer c.Close()
	c.AddCaller()
	return c.Put(key, value)
}

func TestAnAnsweredPutIsOnTwoDisks(t *testing.T) {
	caller, served := connect(t)
	toFollower, toLeader := connect(t)
	toSilent, silent := connect(t)
	own, readOwn := create(t)
	other, readOther := create(t)
	followed := start(func() error { return Follow(toLeader, other) })
	led := start(func() error { return NewLeader(own, toSilent, toFollower).Serve(served) })

	var want []byte
	for i, size := range []int{0, 256, blockBytes, 3*blockBytes + 1} {
		value := bytes.Repeat([]byte{byte(i + 1)}, size)
		err := putAlone(caller, []byte("key"), value)
		require.NoError(t, err)
		want = append(append(binary.BigEndian.AppendUint32(want, uint32(3+size)), "key"...), value...)
		require.Equal(t, want, readOwn()[:len(want)])
		require.Equal(t, want, readOther()[:len(want)])
	}
	sent := make([]byte, len(want))
	_, err := io.ReadFull(silent, sent)
	require.NoError(t, err)
	require.Equal(t, want, sent)
	shutDown(t, caller)
	require.NoError(t, led())
	shutDown(t, toFollower)
	require.NoError(t, followed())
}

func TestAnAnswerAboutLessDoesNotCount(t *testing.T) {
	caller, served := connect(t)
	toFollower, toLeader := connect(t)
	own, _ := create(t)
	_, err := toLeader.Write(binary.BigEndian.AppendUint64(nil, lengthBytes+1))
	require.NoError(t, err)
	shutDown(t, toLeader)

	put := start(func() error {
		err := putAlone(caller, []byte("k"), []byte("v"))
		if err == nil {
			_ = unix.Shutdown(int(caller), unix.SHUT_WR) // Serve would wait for the next
		}
		return err
	})
	require.ErrorIs(t, NewLeader(own, toFollower).Serve(served), io.EOF)
	shutDown(t, served)
	require.ErrorIs(t, put(), io.EOF)
}

func TestTheLongestPutArrives(t *testing.T) {
	caller, served := connect(t)
	toFollower, toLeader := connect(t)
	own, _ := create(t)
	other, readOther := create(t)
	followed := start(func() error { return Follow(toLeader, other) })
	led := start(func() error { return NewLeader(own, toFollower).Serve(served) })
	err := putAlone(caller, bytes.Repeat([]byte("x"), MaxKey), bytes.Repeat([]byte("x"), MaxValue))
	require.NoError(t, err)
	require.Equal(t, MaxKey+MaxValue, bytes.Count(readOther(), []byte("x")))
	shutDown(t, caller)
	require.NoError(t, led())
	shutDown(t, toFollower)
	require.NoError(t, followed())
}

func TestWritesAreDirectAndSynced(t *testing.T) {
	file, _ := create(t)
	flags, err := unix.FcntlInt(file.file.(*os.File).Fd(), unix.F_GETFL, 0)
	require.NoError(t, err)
	require.Equal(t, unix.O_DIRECT|unix.O_DSYNC, flags&(unix.O_DIRECT|unix.O_DSYNC))
}

func TestAFullFileBeginsAgain(t *testing.T) {
	file, read := create(t)
	for range fileBytes / MaxValue {
		require.NoError(t, file.Append(bytes.Repeat([]byte("o"), MaxValue)))
	}
	require.NoError(t, file.Append([]byte("new")))
	content := read()
	require.Len(t, content, fileBytes)
	require.Equal(t, "newo", string(content[:4]))
}

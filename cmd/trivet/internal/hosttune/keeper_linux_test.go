//go:build amd64 || arm64

package hosttune

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// keptMemory is the environment variable by which a test starts this program as a process with a keeper: the address
// that it connects to.
const keptMemory = "TRIVET_TEST_KEPT_MEMORY"

// writtenLater is written once there is a keeper.
var writtenLater [7]byte

func TestMain(m *testing.M) {
	address := os.Getenv(keptMemory)
	if address == "" {
		os.Exit(m.Run())
	}
	conn, err := net.Dial("tcp", address)
	if err != nil {
		panic(err)
	}
	err = KeepMemory()
	copy(writtenLater[:], "written")
	fmt.Fprintln(conn, err, uintptr(unsafe.Pointer(&writtenLater)))
	io.ReadFull(conn, make([]byte, 1))
	ReleaseMemory()
	fmt.Fprintln(conn, "released")
	io.Copy(io.Discard, conn) // until it is killed
}

// startKept starts a process with a keeper, and returns it, a connection from it, and the keeper's id.
func startKept(t *testing.T) (*exec.Cmd, net.Conn, int) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), keptMemory+"="+l.Addr().String())
	cmd.Stderr = os.Stderr
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	conn, err := l.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	var said string
	var written int64
	_, err = fmt.Fscanln(conn, &said, &written)
	require.NoError(t, err)
	require.Equal(t, "<nil>", said)
	keepers := childrenOf(t, cmd.Process.Pid)
	require.Len(t, keepers, 1)
	keeper := keepers[0]
	require.Eventually(t, func() bool {
		name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", keeper))
		return string(name) == "mem-keeper\n"
	}, time.Minute, time.Millisecond, "it has this name once it has closed all files")

	memory, err := os.Open(fmt.Sprintf("/proc/%d/mem", keeper))
	require.NoError(t, err)
	defer memory.Close()
	there := make([]byte, len(writtenLater))
	_, err = memory.ReadAt(there, written)
	require.NoError(t, err)
	require.Equal(t, "written", string(there), "the keeper has a copy of the memory, and not the memory")
	return cmd, conn, keeper
}

// childrenOf returns the processes that a process has started and not waited for.
func childrenOf(t *testing.T, parent int) (pids []int) {
	all, err := filepath.Glob("/proc/[0-9]*/stat")
	require.NoError(t, err)
	for _, path := range all {
		stat, _ := os.ReadFile(path) // it may have ended
		var pid, ppid int
		var state string
		id, rest, _ := strings.Cut(string(stat), " (")
		_, rest, _ = strings.Cut(rest, ") ")
		if _, err := fmt.Sscan(id+" "+rest, &pid, &state, &ppid); err == nil && ppid == parent {
			pids = append(pids, pid)
		}
	}
	return pids
}

// statusOf returns a line of /proc/PID/status.
func statusOf(t *testing.T, pid int, name string) string {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	require.NoError(t, err)
	_, rest, found := strings.Cut(string(status), "\n"+name+":")
	require.True(t, found, name)
	line, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(line)
}

func TestConnectionsOfAKilledProcessEndBeforeItsMemory(t *testing.T) {
	cmd, conn, keeper := startKept(t)
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", keeper))
	require.NoError(t, err)
	require.Len(t, files, 1, "a file of the process that the keeper holds open would outlive the process")

	pidfd, err := unix.PidfdOpen(keeper, 0)
	require.NoError(t, err)
	defer unix.Close(pidfd)
	require.NoError(t, unix.Kill(keeper, unix.SIGSTOP)) // the memory cannot be freed yet
	require.NoError(t, cmd.Process.Kill())
	_, err = conn.Read(make([]byte, 1))
	require.Error(t, err)
	require.NotEmpty(t, statusOf(t, keeper, "VmRSS"))

	require.NoError(t, unix.Kill(keeper, unix.SIGCONT))
	ready := 0
	for err = unix.EINTR; err == unix.EINTR; { // the end of the process is a signal here
		ready, err = unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, 30_000)
	}
	require.NoError(t, err)
	require.Equal(t, 1, ready, "the keeper does not end with its process")
}

func TestAKeeperTakesNoSignalAndEndsWhenReleased(t *testing.T) {
	cmd, conn, keeper := startKept(t)
	require.NoError(t, unix.Kill(keeper, unix.SIGTERM))
	require.Equal(t, fmt.Sprintf("%016x", 1<<(unix.SIGTERM-1)), statusOf(t, keeper, "ShdPnd"))
	_, err := conn.Write([]byte{1})
	require.NoError(t, err)
	var said string
	_, err = fmt.Fscanln(conn, &said)
	require.NoError(t, err)
	require.Equal(t, "released", said)
	require.Empty(t, childrenOf(t, cmd.Process.Pid))
}

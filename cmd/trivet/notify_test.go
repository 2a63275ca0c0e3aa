package main

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/testing/testports"
)

// supervisor stands in for systemd, and receives a service's sd_notify messages.
type supervisor struct {
	t    *testing.T
	conn *net.UnixConn
	dir  string
}

func newSupervisor(t *testing.T) *supervisor {
	dir, err := os.MkdirTemp("", "notify") // t.TempDir is too long for a socket
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(dir, "s"), Net: "unixgram"})
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return &supervisor{t, conn, dir}
}

func (s *supervisor) start(args ...string) *process {
	p := startProcess(s.t, s.dir, append(os.Environ(), cli.NotifySocket+"="+filepath.Join(s.dir, "s")), args...)
	s.t.Cleanup(p.stop)
	return p
}

// await reads messages until one has the text, and returns it.
func (s *supervisor) await(text string) string {
	s.t.Helper()
	var heard []string
	require.NoError(s.t, s.conn.SetReadDeadline(time.Now().Add(deadline)))
	for b := make([]byte, 4096); ; {
		n, err := s.conn.Read(b)
		require.NoError(s.t, err, "never said %s, but %q", text, heard)
		heard = append(heard, string(b[:n]))
		if strings.Contains(heard[len(heard)-1], text) {
			return heard[len(heard)-1]
		}
	}
}

// A member reports startup once it listens, even without a quorum. Otherwise systemd would time it out, or
// never start the members that are ordered after it.
func TestSystemdIsNotifiedOfStartupAndReadiness(t *testing.T) {
	port := testports.Block(t)
	s := newSupervisor(t)
	serve := func(i int) *process {
		id := fmt.Sprint("n", i)
		return s.start("serve", "--id", id, "--data", id, "--api", fmt.Sprint("127.0.0.1:", port+i), "--peer", fmt.Sprint("127.0.0.1:", port+10+i),
			"--initial-cluster", fmt.Sprintf("n1=127.0.0.1:%d,n2=127.0.0.1:%d", port+11, port+12))
	}
	n1 := serve(1)
	require.Equal(t, "STATUS=loading and verifying n1", s.await("STATUS="))
	ready := s.await("READY=1")
	require.Contains(t, ready, "\nSTATUS=not ready: waiting for all initial members before bootstrapping; missing: n2")
	require.NoError(t, n1.await("listening"), "it said so before")
	serve(2)
	for range 2 { // n1 and n2 may be ready at once
		s.await("STATUS=ready")
	}
	n1.Signal(syscall.SIGTERM)
	s.await("STOPPING=1")
	status, err := n1.ended()
	require.NoError(t, err)
	require.Zero(t, status)
}

// A status may contain newlines, which would start another assignment.
func TestSystemdStatusIsOneLine(t *testing.T) {
	require.Equal(t, "STATUS=no answer: READY=1", cli.StatusLine("no answer:\r\nREADY=1\n"))
}

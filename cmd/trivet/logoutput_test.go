package main

import (
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/testports"
)

// brokenPipe returns a pipe that is full and unread, or whose reader has exited.
func brokenPipe(t *testing.T, closed bool) *os.File {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	t.Cleanup(func() { r.Close(); w.Close() })
	fd := int(w.Fd())
	require.NoError(t, syscall.SetNonblock(fd, true))
	for err == nil {
		_, err = syscall.Write(fd, []byte("\n"))
	}
	require.ErrorIs(t, err, syscall.EAGAIN)
	require.NoError(t, syscall.SetNonblock(fd, false))
	if closed {
		r.Close()
	}
	return w
}

func TestLongRunningCommandsSurviveABrokenLogOutput(t *testing.T) {
	for name, closed := range map[string]bool{"blocked": false, "closed": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 4*deadline)
			defer cancel()
			dir, out, api, peer := t.TempDir(), brokenPipe(t, closed), testports.Address(t), testports.Address(t)
			command := func(line string, more ...string) *exec.Cmd {
				cmd := exec.CommandContext(ctx, "trivet", append(strings.Fields(line), more...)...)
				cmd.Dir, cmd.Env = dir, append(os.Environ(), "TRIVET_ENDPOINTS=http://"+api, "TRIVET_TIMEOUT="+deadline.String())
				return cmd
			}
			start := func(line string, more ...string) *exec.Cmd {
				cmd := command(line, more...)
				cmd.Stdout, cmd.Stderr = out, out
				require.NoError(t, cmd.Start())
				return cmd
			}
			succeeds := func(line string, more ...string) {
				text, err := command(line, more...).CombinedOutput()
				require.NoError(t, err, "%s: %s", line, text)
			}

			serve := "serve --id n1 --data d --audit-log - --api " + api + " --peer " + peer + " --initial-cluster n1=" + peer
			member := start(serve)
			ports := testports.Block(t)
			dev := start("dev --nodes 1 --dir dev --api-port", strconv.Itoa(ports), "--peer-port", strconv.Itoa(ports+1))
			succeeds("put k v")
			succeeds("put k v --endpoints", "http://127.0.0.1:"+strconv.Itoa(ports))
			succeeds("quota set a/ 1MiB")

			duplicate := start(serve)
			lock := start("lock l -- sh -c", "sleep 600 &") // it reports the leftover process
			backup := start("backup run --to archive --every 1s")
			require.Eventually(t, func() bool { return command("restore --from archive -o state").Run() == nil }, deadline, 200*time.Millisecond)
			require.EqualError(t, duplicate.Wait(), "exit status 1")
			require.NoError(t, lock.Wait())

			response, err := http.Get("http://" + api + "/metrics")
			require.NoError(t, err)
			defer response.Body.Close()
			metrics, err := io.ReadAll(response.Body)
			require.NoError(t, err)
			for _, metric := range []string{"trivet_log_lines_dropped_total", "trivet_audit_records_dropped_total"} {
				require.Equal(t, !closed, strings.Contains(string(metrics), metric+" 0\n"), metric)
			}

			for _, cmd := range []*exec.Cmd{backup, dev} {
				require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
				require.NoError(t, cmd.Wait(), cmd.Args)
			}
			require.NoError(t, member.Process.Signal(syscall.SIGTERM))
			require.EqualError(t, member.Wait(), "exit status 1", "the quota's audit record is lost")
		})
	}
}

func TestListOfLongRunningCommandsNamesOnlyExistingCommands(t *testing.T) {
	for _, path := range services {
		cmd, _, err := newRoot().Find(strings.Fields(path)[1:])
		require.NoError(t, err)
		require.Equal(t, path, cmd.CommandPath())
	}
}

package haproxy

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// fakeSocket sends a scripted response to each line, and closes the connection.
func fakeSocket(t *testing.T, respond func(line string) string) string {
	dir, err := os.MkdirTemp("", "haproxy")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	path := filepath.Join(dir, "s")
	l, err := net.Listen("unix", path)
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			buffer := make([]byte, 64<<10)
			n, _ := c.Read(buffer)
			io.WriteString(c, respond(string(buffer[:n])))
			c.Close()
		}
	}()
	return path
}

const info = "\nName: HAProxy\nVersion: 1.5.8\nPid: 7\n\n"

// Each kind of socket failure has its own error, with a remedy.
func TestSocketErrorsHaveRemedies(t *testing.T) {
	t.Parallel()
	missing := filepath.Join(t.TempDir(), "s")
	left := fakeSocket(t, nil)
	l, err := net.Listen("unix", left+"2")
	require.NoError(t, err)
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	l.Close()
	for _, tt := range []struct {
		name, path string
		want       error
		text       string
	}{
		{"missing", missing, ErrNoSocket, "is HAProxy running"},
		{"nobody listens", left + "2", ErrNoSocket, "HAProxy is not running"},
		{"old", fakeSocket(t, func(string) string {
			return info + "Unknown command. Please enter one of the following commands only :\n  help\n\n"
		}), ErrUnsupported, `"show servers state" is not supported`},
		{"no right to", fakeSocket(t, func(string) string { return info + "[3]: Permission denied\n\n" }), ErrPermission, "level admin"},
		{"breaks off", fakeSocket(t, func(string) string { return "\nName: HA" }), ErrSilent, ""},
		{"says nothing", fakeSocket(t, func(string) string { return "" }), ErrSilent, ""},
		{"another program", fakeSocket(t, func(string) string { return "\nHTTP/1.1 400\n\n\n" }), nil, "not an HAProxy socket"},
		{"no such backend", fakeSocket(t, func(string) string { return info + "1\n# be_id\n\n" }), ErrNoSlots, `server-template s 64 slot.invalid:1 init-addr last,127.0.0.1 disabled`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := New(Config{Socket: tt.path, Backends: []Backend{{Pool: "p", Name: "back", Prefix: "s"}}, Log: slog.New(slog.DiscardHandler)})
			err := f.Open(t.Context())
			require.ErrorContains(t, err, tt.text)
			if tt.want != nil {
				require.ErrorIs(t, err, tt.want)
			}
		})
	}
}

// A request to a hung HAProxy ends with its context.
func TestACallToAHungSocketReturnsWhenItsContextIsCanceled(t *testing.T) {
	t.Parallel()
	asked, release := make(chan struct{}), make(chan struct{})
	path := fakeSocket(t, func(string) string {
		close(asked)
		<-release
		return ""
	})
	defer close(release)
	ctx, cancel := context.WithCancelCause(t.Context())
	why := errors.New("why")
	go func() {
		<-asked
		cancel(why)
	}()
	_, _, err := socket{path}.run(ctx)
	require.ErrorIs(t, err, ErrSilent)
	require.ErrorIs(t, err, why)
}

// Commands are batched into lines that fit HAProxy's buffer, and each runs once, in order.
func TestSocketCommandsAreBatchedIntoLinesThatFitHAProxysBuffer(t *testing.T) {
	t.Parallel()
	var got []string
	path := fakeSocket(t, func(line string) string {
		commands := strings.Split(strings.TrimSuffix(line, "\n"), ";")
		require.Less(t, len(line), 16<<10)
		got = append(got, commands[2:]...)
		return info + strings.Repeat("\n", len(commands)-2)
	})
	var commands []string
	for i := range 1000 {
		commands = append(commands, "set server back/s1 weight "+strings.Repeat("1", 1+i%7))
	}
	from, replies, err := socket{path}.run(t.Context(), commands...)
	require.NoError(t, err)
	require.Equal(t, process{pid: 7, version: "1.5.8"}, from)
	require.Len(t, replies, len(commands))
	require.Equal(t, commands, got)
}

package haproxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Errors from the runtime socket. Match them with errors.Is.
var (
	// ErrNoSocket means that the socket is missing or refuses connections.
	ErrNoSocket = errors.New("HAProxy is not listening")
	// ErrPermission means that the socket is inaccessible or lacks level admin.
	ErrPermission = errors.New("permission denied")
	// ErrUnsupported means that HAProxy does not support a command.
	ErrUnsupported = errors.New("this HAProxy is too old")
	// ErrSilent means that no complete response arrived, for example because of a timeout or a broken
	// connection.
	ErrSilent = errors.New("HAProxy did not respond")
	// ErrNoSlots means that the backend is missing or has no slots.
	ErrNoSlots = errors.New("no slots")
	// errRestarted means that a different HAProxy process responded than the expected one.
	errRestarted = errors.New("HAProxy was restarted or reloaded")
)

const (
	// lineBytes limits the length of a command line. A line must fit HAProxy's buffer (tune.bufsize, 16 KiB by
	// default), or HAProxy waits forever for the rest.
	lineBytes = 7 << 10
	// responseTimeout is the timeout for one command line, which usually takes a millisecond.
	responseTimeout = 5 * time.Second
	// maxResponseBytes bounds a response. The state of 10,000 servers takes about a megabyte.
	maxResponseBytes = 64 << 20
	// oldestVersion is the oldest HAProxy version that is tested.
	oldestVersion = "2.6"
)

// socket is HAProxy's runtime API.
type socket struct{ path string }

// process identifies the HAProxy process that responded. It changes with each reload.
type process struct {
	pid int
	// started distinguishes processes with the same PID, as in a restarted container.
	started, version string
}

// processOf returns the process that a response to "show info" describes. Its pid is 0 if there is none.
func processOf(info string) process {
	pid, _ := strconv.Atoi(field(info, "Pid"))
	return process{pid, field(info, "Start_time_sec"), field(info, "Version")}
}

// reply is the output of one command, without the final newline.
type reply struct {
	command, text string
	// refused is set if text is an error message.
	refused bool
}

func (r reply) err() error {
	if !r.refused {
		return nil
	}
	switch {
	case strings.HasPrefix(r.text, "Unknown command"):
		return fmt.Errorf("%w: %q is not supported; use %s or later", ErrUnsupported, r.command, oldestVersion)
	case strings.HasPrefix(r.text, "Permission denied"):
		return fmt.Errorf(`%w: %q: add "level admin" to "stats socket" in HAProxy's configuration`, ErrPermission, r.command)
	}
	return fmt.Errorf("HAProxy rejected %q: %s", r.command, r.text)
}

// run executes commands in order, batched into as few lines as possible, and returns their replies. After an
// error, some may not have run. A rejected command is reported in its reply, not as an error.
func (s socket) run(ctx context.Context, commands ...string) (process, []reply, error) {
	var from process
	var replies []reply
	for first := true; first || len(commands) > 0; first = false {
		n, size := 0, 0
		for n < len(commands) && (n == 0 || size+len(commands[n]) < lineBytes) {
			size += len(commands[n]) + 1
			n++
		}
		p, some, err := s.runLine(ctx, commands[:n])
		if err != nil {
			return from, replies, err
		}
		if from.pid != 0 && p != from {
			return from, replies, fmt.Errorf("%s: %w", s.path, errRestarted)
		}
		from, replies, commands = p, append(replies, some...), commands[n:]
	}
	return from, replies, nil
}

// runLine sends commands as a single line, so that one process executes all of them, and identifies that
// process.
func (s socket) runLine(ctx context.Context, commands []string) (process, []reply, error) {
	// Numeric severities distinguish errors from informational output.
	all := append([]string{"set severity-output number", "show info"}, commands...)
	response, err := s.ask(ctx, strings.Join(all, ";")+"\n")
	if err != nil {
		return process{}, nil, err
	}
	replies, err := split(all, response)
	if err != nil {
		return process{}, nil, fmt.Errorf("%s: %w", s.path, err)
	}
	info := replies[1]
	if err := info.err(); err != nil {
		return process{}, nil, fmt.Errorf("%s: %w", s.path, err)
	}
	p := processOf(info.text)
	if p.pid == 0 {
		return process{}, nil, fmt.Errorf("%s: not an HAProxy socket: no Pid in %.60q", s.path, info.text)
	}
	return p, replies[2:], nil
}

// payload runs a command with a multi-line payload.
func (s socket) payload(ctx context.Context, command string, lines []byte) error {
	response, err := s.ask(ctx, command+" <<\n"+string(lines)+"\n")
	if err != nil {
		return err
	}
	if text := strings.TrimSpace(string(response)); text != "" {
		return reply{command: command, text: text, refused: true}.err()
	}
	return nil
}

// ask sends text on a new connection, and returns the whole response.
func (s socket) ask(ctx context.Context, text string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "unix", s.path)
	if err != nil {
		return nil, s.explain(err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })()
	if _, err = io.WriteString(conn, text); err == nil {
		var response []byte
		if response, err = io.ReadAll(io.LimitReader(conn, maxResponseBytes)); err == nil {
			return response, nil
		}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = context.Cause(ctx)
	}
	return nil, fmt.Errorf("%s: %w: %w", s.path, ErrSilent, err)
}

// explain adds the socket's path to a dial error, and advice if the cause is a common one.
func (s socket) explain(err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf(`%s: %w: there is no such file: is HAProxy running, and is that the path of "stats socket" in its configuration?`, s.path, ErrNoSocket)
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("%s: %w: the socket exists, but HAProxy is not running", s.path, ErrNoSocket)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf(`%s: %w: run as a user with access, or add a group and "mode 660" to "stats socket"`, s.path, ErrPermission)
	}
	return fmt.Errorf("%s: %w", s.path, err)
}

// split splits a response at the empty line that follows each command's output.
func split(commands []string, response []byte) ([]reply, error) {
	replies := make([]reply, 0, len(commands))
	for _, command := range commands {
		if len(response) == 0 {
			return nil, fmt.Errorf("%w to %q", ErrSilent, command)
		}
		r := reply{command: command}
		if response[0] == '\n' {
			response = response[1:]
		} else {
			text, rest, whole := bytes.Cut(response, []byte("\n\n"))
			if !whole {
				return nil, fmt.Errorf("%w completely to %q", ErrSilent, command)
			}
			r.text, response = string(text), rest
		}
		r.text, r.refused = severity(r.text)
		replies = append(replies, r)
	}
	return replies, nil
}

// severity strips the syslog level from a message such as "[3]: No such server." and reports whether
// it is an error: level 3 or lower, or an unknown command.
func severity(text string) (string, bool) {
	refused := strings.Contains(text, "Unknown command")
	if len(text) >= 5 && text[0] == '[' && text[2] == ']' {
		refused = refused || text[1] <= '3'
		text = text[5:]
	}
	return text, refused
}

// field returns the named value from a response to "show info", or "".
func field(info, name string) string {
	for line := range strings.Lines(info) {
		if value, ok := strings.CutPrefix(line, name+": "); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

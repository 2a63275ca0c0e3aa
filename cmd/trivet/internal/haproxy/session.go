package haproxy

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"time"
)

// sessionTimeout bounds one command of a session, so that a stopped process cannot stall the Follower.
const sessionTimeout = time.Second

// session is an interactive connection to one HAProxy process. After a reload the socket's path leads to the
// new process, so this is the only way to reach the old one. An open session keeps the old process from
// exiting.
type session struct{ conn net.Conn }

// attach opens a session with the given process.
func (s socket) attach(ctx context.Context, to process) (*session, error) {
	conn, err := (&net.Dialer{Timeout: sessionTimeout}).DialContext(ctx, "unix", s.path)
	if err != nil {
		return nil, s.explain(err)
	}
	session := &session{conn}
	var info string
	if _, err = session.run("prompt"); err == nil {
		info, err = session.run("show info")
	}
	if err == nil && processOf(info) != to {
		err = errRestarted
	}
	if err != nil {
		session.close()
		return nil, fmt.Errorf("%s: %w", s.path, err)
	}
	return session, nil
}

// run returns the output of one command. After an error, the session must be closed.
func (s *session) run(command string) (string, error) {
	_ = s.conn.SetDeadline(time.Now().Add(sessionTimeout))
	_, err := io.WriteString(s.conn, command+"\n")
	var output []byte
	for buf := make([]byte, 16<<10); err == nil && len(output) < maxResponseBytes; {
		var n int
		n, err = s.conn.Read(buf)
		output = append(output, buf[:n]...)
		if text, complete := bytes.CutSuffix(output, []byte("\n> ")); complete {
			return string(text), nil
		}
	}
	return "", fmt.Errorf("%w to %q: %v", ErrSilent, command, err)
}

func (s *session) close() {
	if s != nil {
		s.conn.Close()
	}
}

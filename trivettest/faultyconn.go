package trivettest

import (
	"bytes"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"
)

// faultyConn is a client connection that injects faults into requests. It detects a request by its request
// line, which arrives at the start of a single Write. It assumes HTTP/1, with one request at a time.
type faultyConn struct {
	net.Conn
	faults *faults
	member int

	closed  chan struct{}
	closing sync.Once

	mu sync.Mutex
	// now is the fault of the request in flight.
	now Fault
	// response holds the bytes to return instead of the member's response, before the connection resets.
	response []byte
	// broken is set once all traffic except the injected response is dropped.
	broken bool
	// cut accumulates the member's response for CutAnswer.
	cut []byte
}

// requestLine parses the HTTP request line at the start of p, if there is one.
func requestLine(p []byte) (method, path string, ok bool) {
	line, _, ok := bytes.Cut(p, []byte(" HTTP/1.1\r\n"))
	if !ok || bytes.ContainsAny(line, "\r\n") {
		return "", "", false
	}
	method, target, ok := strings.Cut(string(line), " ")
	path, _, _ = strings.Cut(target, "?")
	return method, path, ok && strings.HasPrefix(path, "/")
}

func (c *faultyConn) Write(p []byte) (int, error) {
	if method, path, ok := requestLine(p); ok {
		how := c.faults.take(c.member, method, path)
		c.mu.Lock()
		c.now = how
		switch how.kind {
		case loseRequest:
			c.broken = true
		case respond:
			c.response, c.broken = how.response(), true
		}
		broken := c.broken
		c.mu.Unlock()
		if how.kind == delay && !c.wait(how.delay) {
			return 0, net.ErrClosed
		}
		if broken {
			_ = c.Conn.Close() // wakes a blocked Read
			return len(p), nil
		}
	}
	c.mu.Lock()
	broken := c.broken
	c.mu.Unlock()
	if broken {
		return len(p), nil // like a socket that accepts data and loses it
	}
	return c.Conn.Write(p)
}

// wait sleeps for d. It returns false if the connection is closed first.
func (c *faultyConn) wait(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-c.closed:
		return false
	}
}

func (c *faultyConn) Read(p []byte) (int, error) {
	for {
		if n, ok := c.left(p); ok {
			return n, nil
		}
		n, err := c.Conn.Read(p)
		c.mu.Lock()
		switch {
		case c.broken:
			if len(c.response) == 0 {
				n, err = 0, c.reset()
			} else {
				n, err = 0, nil
			}
		case err != nil:
		case c.now.kind == loseResponse:
			c.broken = true
			n, err = 0, c.reset()
		case c.now.kind == cutResponse:
			// Keep reading until part of the body has arrived.
			if c.cut = append(c.cut, p[:n]...); !c.keepHalf() {
				n = 0
				break
			}
			c.broken, n = true, 0
		}
		over := c.broken
		c.mu.Unlock()
		if over {
			_ = c.Conn.Close()
		}
		if n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
	}
}

// left copies the remainder of the injected response into p.
func (c *faultyConn) left(p []byte) (n int, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n = copy(p, c.response)
	c.response = c.response[n:]
	return n, n > 0
}

// keepHalf makes the headers and half of the body received so far the injected response. It returns false if no
// body has arrived.
func (c *faultyConn) keepHalf() bool {
	end := bytes.Index(c.cut, []byte("\r\n\r\n"))
	if end < 0 || end+4 == len(c.cut) {
		return false
	}
	end += 4
	c.response = c.cut[:end+(len(c.cut)-end)/2]
	return true
}

func (c *faultyConn) reset() error {
	return &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}
}

// forceReset resets the connection, failing any request in flight.
func (c *faultyConn) forceReset() {
	c.mu.Lock()
	c.broken = true
	c.mu.Unlock()
	_ = c.Conn.Close()
}

func (c *faultyConn) Close() error {
	c.closing.Do(func() {
		close(c.closed)
		c.faults.mu.Lock()
		delete(c.faults.conns, c)
		c.faults.mu.Unlock()
	})
	return c.Conn.Close()
}

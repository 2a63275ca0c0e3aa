package trivettest

import (
	"bytes"
	"net"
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

	// partial is the start of a batch whose operations are not known yet. Write owns it.
	partial []byte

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

func (c *faultyConn) Write(p []byte) (int, error) {
	if _, _, starts := requestLine(p); c.partial == nil && (!starts || !c.faults.awaitsWrite()) {
		return c.send(p, false)
	}
	request := append(c.partial, p...)
	write, known := isWrite(request)
	if !known {
		c.partial = request
		return len(p), nil
	}
	c.partial = nil
	if _, err := c.send(request, write); err != nil {
		return 0, err
	}
	return len(p), nil
}

// send passes p on, unless a fault intercepts it. If p starts a request, write says whether that is a write.
func (c *faultyConn) send(p []byte, write bool) (int, error) {
	if method, path, ok := requestLine(p); ok {
		how := c.faults.take(c.member, method, path, write)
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

package memnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

var errBrokenPipe = errors.New("broken pipe")

// pipe is one direction of a stream. Net.Mu is taken before mu.
type pipe struct {
	from, to string
	silent   bool // guarded by Net.Mu

	mu     sync.Mutex
	chunks []chunk
	unread int // bytes in chunks
	closed bool
	wake   chan struct{} // closed and replaced at each change
}

// chunk is the unread part of one write.
type chunk struct {
	due  time.Time
	data []byte
	// carried is how many bytes of data have been scheduled on the link (Net.carry). They arrive at due.
	carried int
}

func newPipe(from, to string) *pipe { return &pipe{from: from, to: to, wake: make(chan struct{})} }

func (p *pipe) kick() {
	p.mu.Lock()
	p.kickLocked()
	p.mu.Unlock()
}

func (p *pipe) kickLocked() {
	close(p.wake)
	p.wake = make(chan struct{})
}

// Conn is one end of a stream.
type Conn struct {
	net           *Net
	r, w          *pipe
	other         *Conn
	Local, Remote string
	Dialled       bool
	Kind          byte // the first byte written; guarded by Net.Mu

	mu              sync.Mutex
	readBy, writeBy time.Time
	moved           chan struct{} // closed when a deadline changes, or the connection is closed
	closed          bool
}

// check returns an error if the connection is closed or the deadline has passed. Otherwise it returns a
// function that blocks until the connection is closed, a deadline changes, the given deadline passes, wake is
// closed, or due is reached.
func (c *Conn) check(deadline *time.Time) (wait func(wake <-chan struct{}, due time.Time), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.moved == nil {
		c.moved = make(chan struct{})
	}
	by, moved := *deadline, c.moved
	switch {
	case c.closed:
		return nil, net.ErrClosed
	case !by.IsZero() && !time.Now().Before(by):
		return nil, os.ErrDeadlineExceeded
	}
	return func(wake <-chan struct{}, due time.Time) {
		if due.IsZero() || !by.IsZero() && by.Before(due) {
			due = by
		}
		var alarm <-chan time.Time
		if !due.IsZero() {
			timer := time.NewTimer(time.Until(due))
			defer timer.Stop()
			alarm = timer.C
		}
		select {
		case <-wake:
		case <-alarm:
		case <-moved:
		}
	}, nil
}

func (c *Conn) Read(b []byte) (int, error) {
	for {
		wait, err := c.check(&c.readBy)
		if err != nil {
			return 0, err
		}
		n, wake, due, err := c.net.receive(c.r, b)
		if wake == nil {
			return n, err
		}
		wait(wake, due)
	}
}

// receive reads what has arrived. If nothing has, it returns a channel to wait for and, if data is in flight, when that is due.
func (n *Net) receive(p *pipe, b []byte) (_ int, wake <-chan struct{}, due time.Time, _ error) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case n.cut[[2]string{p.from, p.to}] || n.mute(p):
		return 0, p.wake, due, nil
	case len(p.chunks) == 0 && p.closed:
		return 0, nil, due, io.EOF
	case len(p.chunks) == 0:
		return 0, p.wake, due, nil
	}
	first := &p.chunks[0]
	if first.carried == 0 && !first.due.After(time.Now()) {
		if first.carried, first.due = n.carry(p, len(first.data)); first.carried == 0 {
			return 0, p.wake, due, nil
		}
	}
	if first.due.After(time.Now()) {
		return 0, p.wake, first.due, nil
	}
	read := copy(b, first.data[:first.carried])
	first.carried -= read
	if first.data = first.data[read:]; len(first.data) == 0 {
		p.chunks = p.chunks[1:]
	}
	if n.Window > 0 && p.unread >= n.Window {
		p.kickLocked() // a writer may be blocked
	}
	p.unread -= read
	return read, nil, due, nil
}

func (c *Conn) Write(b []byte) (int, error) {
	if _, err := c.check(&c.writeBy); err != nil {
		return 0, err
	}
	c.net.Mu.Lock()
	latency, onWrite := c.net.Latency(), c.net.OnWrite
	if c.net.Delay != nil {
		latency += c.net.Delay(c.Local, c.Remote)
	}
	if c.Kind == 0 {
		c.Kind = b[0]
	}
	c.net.Mu.Unlock()
	if onWrite != nil {
		switch onWrite(c) {
		case Lost:
			c.Close()
			return 0, errBrokenPipe
		case Last:
			defer c.Close() // the reader still gets the bytes before EOF
		}
	}
	for sent := 0; ; {
		wait, err := c.check(&c.writeBy)
		if err != nil {
			return sent, err
		}
		n, wake, err := c.net.send(c.w, b[sent:], latency)
		if sent += n; err != nil || sent == len(b) {
			return sent, err
		}
		wait(wake, time.Time{})
	}
}

// send queues as much of b as fits in the window, and returns a channel that is closed when the window may have
// room again.
func (n *Net) send(p *pipe, b []byte, latency time.Duration) (_ int, wake <-chan struct{}, _ error) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed && !n.mute(p) {
		return 0, nil, errBrokenPipe
	}
	if n.Window > 0 {
		b = b[:min(len(b), max(0, n.Window-p.unread))]
	}
	if len(b) > 0 {
		due := time.Now().Add(latency)
		if last := len(p.chunks) - 1; last >= 0 && p.chunks[last].due.After(due) {
			due = p.chunks[last].due // preserve the order
		}
		p.chunks = append(p.chunks, chunk{due: due, data: bytes.Clone(b)})
		p.unread += len(b)
		p.kickLocked()
	}
	return len(b), p.wake, nil
}

func (c *Conn) Close() error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	c.moveLocked()
	c.mu.Unlock()
	for _, p := range []*pipe{c.r, c.w} {
		p.mu.Lock()
		p.closed = true
		p.kickLocked()
		p.mu.Unlock()
	}
	c.net.Mu.Lock()
	delete(c.net.conns, c)
	c.net.Mu.Unlock()
	return nil
}

func (c *Conn) moveLocked() {
	if c.moved != nil {
		close(c.moved)
		c.moved = nil
	}
}

func (c *Conn) setDeadlines(t time.Time, deadlines ...*time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range deadlines {
		*d = t
	}
	c.moveLocked()
	return nil
}

func (c *Conn) SetDeadline(t time.Time) error      { return c.setDeadlines(t, &c.readBy, &c.writeBy) }
func (c *Conn) SetReadDeadline(t time.Time) error  { return c.setDeadlines(t, &c.readBy) }
func (c *Conn) SetWriteDeadline(t time.Time) error { return c.setDeadlines(t, &c.writeBy) }
func (c *Conn) LocalAddr() net.Addr                { return Address(Addr(c.Local)) }
func (c *Conn) RemoteAddr() net.Addr               { return Address(Addr(c.Remote)) }

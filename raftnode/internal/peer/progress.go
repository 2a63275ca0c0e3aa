package peer

import (
	"bufio"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"time"
)

// A wait on a peer ends when it stops making progress, however long the transfer takes.
//
// The receiver of a request sees progress as arriving bytes. The sender cannot: its kernel buffers megabytes, and a frozen
// process still acknowledges packets. So it begins a stream for entries or a snapshot with
//
//	1 byte   beginNotices
//	2 bytes  an interval in milliseconds, big endian
//
// The receiver then sends a notice after each interval in which it has received part of a request, or was handling one.
// Raft streams alternate strictly between request and response, so notices only ever precede a response.
const (
	beginNotices = 'N'
	// notice is the byte that reports progress. No response can begin with it: MessagePack never uses this
	// byte, and a frame begins with its length.
	notice = 0xc1

	// unblockedBytes is the largest request that always fits into an empty socket buffer, so that writing it
	// cannot block.
	unblockedBytes = 8 << 10
)

// Exchange is the calling end of a Raft stream, for requests of any size. One goroutine writes a request, and then reads
// its response. After an error, it must close the Exchange.
type Exchange struct {
	net.Conn
	// OnNotice is called for each notice, and ends the wait if it returns an error. Change it only between requests.
	OnNotice func() error

	r         *bufio.Reader
	limit     time.Duration
	sent      int        // bytes written of the current request
	listening chan error // receives the result of awaitResponse, if that runs concurrently with Write
}

// Write sends part of a request.
func (e *Exchange) Write(b []byte) (int, error) {
	switch e.sent += len(b); {
	case e.sent <= unblockedBytes:
		e.SetWriteDeadline(time.Now().Add(e.limit))
	case e.listening == nil:
		e.SetWriteDeadline(time.Time{})
		listening := make(chan error, 1)
		e.listening = listening
		go func() {
			err := e.awaitResponse()
			e.SetWriteDeadline(time.Now()) // unblock Write: the rest of the request is no longer needed
			listening <- err
		}()
	}
	n, err := e.Conn.Write(b)
	if err != nil && e.listening != nil {
		e.Conn.Close()
		if why := e.joinListener(); why != nil && !errors.Is(why, net.ErrClosed) {
			err = why
		}
	}
	return n, err
}

// Read returns part of the response.
func (e *Exchange) Read(b []byte) (n int, err error) {
	sent := e.sent
	switch e.sent = 0; {
	case e.listening != nil:
		err = e.joinListener()
	case sent > 0:
		err = e.awaitResponse()
	}
	if err != nil {
		return 0, err
	}
	return e.r.Read(b)
}

// Close closes the stream, and waits for its goroutine.
func (e *Exchange) Close() error {
	err := e.Conn.Close()
	if e.listening != nil {
		_ = e.joinListener() // its error only reports the close
	}
	return err
}

func (e *Exchange) joinListener() error {
	defer func() { e.listening = nil }()
	return <-e.listening
}

// awaitResponse consumes notices until the response begins.
func (e *Exchange) awaitResponse() error {
	for {
		e.SetReadDeadline(time.Now().Add(e.limit))
		b, err := e.r.ReadByte()
		if err != nil {
			return err
		}
		if b != notice {
			return e.r.UnreadByte()
		}
		if err := e.OnNotice(); err != nil {
			return err
		}
	}
}

// noticesPrefix returns the first bytes of a stream with notices.
func noticesPrefix(interval time.Duration) []byte {
	return binary.BigEndian.AppendUint16([]byte{beginNotices}, uint16(min(max(interval.Milliseconds(), 1), 1<<16-1)))
}

// servedStream is the receiving end of a Raft stream. It closes itself if a request that has begun stalls for limit.
type servedStream struct {
	net.Conn
	limit time.Duration
	// turn is held while writing, which keeps notices out of a response.
	turn chan struct{}
	// timed is set while a read deadline is set. Only the reading goroutine uses it.
	timed bool

	mu       sync.Mutex
	open     bool // set once a request has begun to arrive, until its response begins
	handling bool // set while the receiver is processing data instead of waiting in Read
	arrived  bool // set if bytes have arrived since the last notice interval
}

func newServedStream(c net.Conn, limit time.Duration) *servedStream {
	return &servedStream{Conn: c, limit: limit, turn: make(chan struct{}, 1), open: true}
}

func (s *servedStream) Read(b []byte) (int, error) {
	s.mu.Lock()
	open := s.open
	s.handling = false
	s.mu.Unlock()
	if open {
		s.SetReadDeadline(time.Now().Add(s.limit))
	} else if s.timed {
		s.SetReadDeadline(time.Time{})
	}
	s.timed = open
	n, err := s.Conn.Read(b)
	if err != nil {
		s.Close() // otherwise the rest of this request could be mistaken for the next
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if n > 0 {
		s.open, s.handling, s.arrived = true, true, true
	}
	return n, err
}

// arriving records progress that Read cannot return yet, such as part of a TLS record. It is called from within
// Read.
func (s *servedStream) arriving() {
	s.timed = true
	s.SetReadDeadline(time.Now().Add(s.limit))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open, s.arrived = true, true
}

func (s *servedStream) Write(b []byte) (int, error) {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	s.mu.Lock()
	s.open = false
	s.mu.Unlock()
	return s.write(b)
}

func (s *servedStream) write(b []byte) (int, error) {
	s.SetWriteDeadline(time.Now().Add(s.limit))
	return s.Conn.Write(b)
}

// sendNotices sends a notice after each interval in which a request made progress. It returns once inUse is
// false, stop is closed or a write fails.
func (s *servedStream) sendNotices(interval time.Duration, inUse func() bool, stop <-chan struct{}) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for inUse() {
		select {
		case <-tick.C:
		case <-stop:
			return
		}
		if s.sendNotice() != nil {
			s.Close()
			return
		}
	}
}

func (s *servedStream) sendNotice() (err error) {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	s.mu.Lock()
	due := s.open && (s.arrived || s.handling)
	s.arrived = false
	s.mu.Unlock()
	if due {
		_, err = s.write([]byte{notice})
	}
	return err
}

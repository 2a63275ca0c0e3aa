package routebody

import (
	"io"
	"net/http"
	"sync"
)

// Outgoing is the body of a client request that may take several attempts. It buffers nothing. Transports close
// a body even if they cannot connect, so Outgoing defers closing a body that has not been read.
type Outgoing struct {
	getBody func() (io.ReadCloser, error)
	empty   bool
	current *attemptBody
}

// NewOutgoing takes ownership of r's body. The caller must call Finish after the last attempt.
func NewOutgoing(r *http.Request) *Outgoing {
	return &Outgoing{getBody: r.GetBody, empty: r.Body == nil || r.Body == http.NoBody, current: &attemptBody{body: r.Body}}
}

// Replayable reports whether the body can be sent again after it has been read.
func (o *Outgoing) Replayable() bool { return o.empty || o.getBody != nil }

// Next returns the body for an attempt. Between attempts, the caller must call Rewind.
func (o *Outgoing) Next() io.ReadCloser {
	if o.empty {
		return o.current.body
	}
	o.current.sent = true
	return o.current
}

// Rewind prepares for another attempt, and reports whether one is possible.
func (o *Outgoing) Rewind() bool {
	if o.empty {
		return true
	}
	a := o.current
	a.mu.Lock()
	a.detached = !a.read
	a.mu.Unlock()
	if a.detached {
		o.current = &attemptBody{body: a.body}
		return true
	}
	if o.getBody == nil {
		return false
	}
	body, err := o.getBody()
	if err == nil {
		o.current = &attemptBody{body: body}
	}
	return err == nil
}

// Finish closes the body, or leaves that to a transport that still has it.
func (o *Outgoing) Finish() {
	if o.empty {
		return
	}
	a := o.current
	a.mu.Lock()
	a.last = true
	unclosed := !a.sent || a.closed && !a.read
	a.mu.Unlock()
	if unclosed {
		_ = a.body.Close()
	}
}

// attemptBody is the body as one attempt sees it. Transports may use it after they have returned.
type attemptBody struct {
	body io.ReadCloser
	sent bool // this attempt's body was passed to a transport

	mu           sync.Mutex
	read, closed bool
	// detached is set once body has passed to a later attempt. last is set once there will be no later attempt.
	detached, last bool
}

func (a *attemptBody) Read(p []byte) (int, error) {
	a.mu.Lock()
	over := a.detached || a.closed
	a.read = a.read || !over
	a.mu.Unlock()
	if over {
		return 0, http.ErrBodyReadAfterClose
	}
	return a.body.Read(p)
}

func (a *attemptBody) Close() error {
	a.mu.Lock()
	now := !a.closed && (a.read || a.last)
	a.closed = true
	a.mu.Unlock()
	if now {
		return a.body.Close()
	}
	return nil
}

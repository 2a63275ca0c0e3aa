package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"trivet/trivetpb"
)

// openSessionOp is the op of requests that open sessions. Writes wait for these.
const openSessionOp = "open a session"

// sessions is the sessions of a client.
type sessions struct {
	c  *Client
	mu sync.Mutex
	// current is the session for new writes; nil before the first.
	current *session
	// opening is closed when the session that is being opened is there, or has failed; nil if none
	// is being opened.
	opening chan struct{}
	// retired are sessions for no new writes, with some outstanding; oldest first.
	retired []*session
	// noSessionUntil is until when writes go without a session.
	noSessionUntil time.Time
	// maintained says that the goroutine of maintain is running.
	maintained bool
}

// assignSeqs gives each write of a batch a seq, and returns the session that they are of. It opens
// one if need be. It returns nil if the cluster gives no session.
func (s *sessions) assignSeqs(ctx context.Context, b *batch) (*session, *Error) {
	for {
		current, e := s.get(ctx, b.noteUnsent)
		if current == nil || e != nil {
			return nil, e
		}
		if current.assignSeqs(b.calls) {
			return current, nil
		}
		s.retire(current)
	}
}

// reassignSeqs gives the calls of a batch seqs of a new session, because the old one is full, or the
// cluster may have forgotten it. It is only for calls that no attempt can have applied. With the old seqs the
// cluster would refuse them, and the client could not tell whether it refused a write that was
// never applied or one whose answer it has forgotten. A call that may have been sent keeps its seq,
// because with a second one it could be applied twice. An error is final.
//
// A call that is canceled when this returns must not be sent: its ticket may have the old seq.
func (s *sessions) reassignSeqs(ctx context.Context, b *batch, old *session) (*session, *Error) {
	old.conclude(b.calls) // they were not applied, and with these seqs never will be
	for _, a := range b.calls {
		a.unsend() // markSent may have marked it for a request that did not go out
		a.session, a.seq, a.noRoomAt = nil, 0, 0
	}
	fresh, e := s.assignSeqs(ctx, b)
	if e != nil {
		e.Outcome, e.noRetry = NotApplied, true
	}
	return fresh, e
}

// get returns the session for new writes; nil if they go without one. It calls failed for each
// failed attempt to open a session.
func (s *sessions) get(ctx context.Context, failed func(*Error)) (*session, *Error) {
	if s.c.cfg.DisableSessions {
		return nil, nil
	}
	for {
		s.mu.Lock()
		if cur := s.current; cur != nil {
			// maintain keeps a session alive while it has something outstanding. If that has failed
			// for most of the ttl, or if a session without anything outstanding was unused for half
			// of it, for example because the process was suspended, the session may expire before
			// the next write arrives. That write would fail for no good reason, so it gets a new
			// session.
			quiet := cur.sinceContact()
			if cur.credential.isOf(&s.c.credentials) && cur.timeline == s.c.timeline() && (quiet < cur.ttl/2 || quiet < cur.ttl*3/4 && cur.outstanding(time.Now())) {
				s.mu.Unlock()
				return cur, nil
			}
			s.rotateLocked()
		}
		if time.Now().Before(s.noSessionUntil) {
			s.mu.Unlock()
			return nil, nil
		}
		if wait := s.opening; wait != nil {
			s.mu.Unlock()
			select {
			case <-wait:
				continue
			case <-ctx.Done():
				return nil, (&request{op: openSessionOp, write: true}).contextError(context.Cause(ctx), &attemptLog{}).(*Error)
			}
		}
		opened := make(chan struct{})
		s.opening = opened
		s.mu.Unlock()

		fresh, e := s.c.openSession(ctx, failed)
		s.mu.Lock()
		s.opening = nil
		switch {
		case fresh != nil:
			s.current = fresh
			if !s.maintained {
				s.maintained = s.c.background(s.maintain) == nil
			}
		case e.refusesSession():
			// A write without a session is not repeated if its node is lost before the answer
			// arrives. To refuse writes for that reason would turn a full session table into an
			// outage.
			s.c.cfg.Logger.Warn("trivet: no session, writes go without an identity for a while", "error", e)
			s.noSessionUntil = time.Now().Add(noSessionFor)
			e = nil
		}
		s.mu.Unlock()
		close(opened)
		if fresh != nil || e == nil {
			return fresh, nil
		}
		return nil, e
	}
}

// refusesSession reports whether the cluster could open a session but will not: its table or a
// queue is full, or the token does not allow it. If it could not, because it had no leader or no
// time, the next attempt may succeed. During a failover that matters most, because that is when
// writes need a session. If it does not know the token, it would refuse the write too.
func (e *Error) refusesSession() bool {
	code, ok := trivetpb.CodeByName(e.Code)
	if !ok || code == trivetpb.Code_UNAUTHENTICATED {
		return false
	}
	status := code.Info().Status
	return (status >= 400 && status < 500) || code == trivetpb.Code_QUOTA_EXCEEDED
}

// openSession opens a session. If the answer is lost, the request is repeated, and the session of
// the first attempt ends after its ttl.
func (c *Client) openSession(ctx context.Context, failed func(*Error)) (*session, *Error) {
	s := &session{client: c, next: 1}
	began := time.Now()
	r := &request{
		op: openSessionOp, method: http.MethodPost, path: sessionsPath, contentType: jsonType,
		body: fmt.Appendf(nil, "{\"ttl\":%q}\n", sessionTTL), write: true, idempotent: true, noOverloadWait: true, onFailure: failed,
		decode: func(a *answer) error {
			var doc struct {
				Session uint64       `json:"session"`
				TTL     durationJSON `json:"ttl"`
			}
			if err := decodeJSON(a, &doc); err != nil {
				return err
			}
			if doc.Session == 0 || doc.TTL <= 0 {
				return missing("session or ttl")
			}
			s.id, s.ttl, s.timeline = doc.Session, time.Duration(doc.TTL), a.timeline
			return nil
		},
	}
	if err := c.run(ctx, r); err != nil {
		return nil, err.(*Error)
	}
	s.contact = began
	s.credential.Store(r.shown)
	return s, nil
}

// retire stops using a session for new writes, because its window is full or it is over.
func (s *sessions) retire(full *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != full {
		return
	}
	s.rotateLocked()
}

// rotateLocked makes new writes get a new session. The current one is retired if it has something
// outstanding. The caller must hold mu.
func (s *sessions) rotateLocked() {
	cur := s.current
	s.current = nil
	switch {
	case cur == nil:
		return
	case cur.isFull():
		// It takes an eighth of the room that the cluster has for the answers of all clients. So it is
		// closed in any case (maintain), and only the last such session is kept.
		if i := slices.IndexFunc(s.retired, (*session).isFull); i >= 0 {
			older := s.retired[i]
			s.retired = slices.Delete(s.retired, i, i+1)
			_ = s.c.background(func() { s.c.closeSession(s.c.ctx, older) }) // otherwise it ends after its ttl
		}
	case !cur.outstanding(time.Now()):
		return
	}
	s.retired = append(s.retired, cur)
	if len(s.retired) > maxRetired {
		// The writes that it holds back are given up; those in flight go on.
		s.retired[0].expire()
		s.retired = s.retired[1:]
	}
}

// rotate makes new writes get a new session. Writes that are in flight or unknown keep theirs.
func (s *sessions) rotate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rotateLocked()
}

// maintain keeps the sessions alive that have something outstanding, and closes unused ones, until
// there are none left.
func (s *sessions) maintain() {
	for {
		timer := time.NewTimer(sessionTTL / 3)
		select {
		case <-timer.C:
		case <-s.c.ctx.Done():
			timer.Stop()
			return
		}
		var idle, keep []*session
		now := time.Now()
		s.mu.Lock()
		if cur := s.current; cur != nil && cur.outstanding(now) {
			keep = append(keep, cur)
		} else if cur != nil && cur.sinceContact() > cur.ttl/2 && cur.retire() {
			s.current = nil
			idle = append(idle, cur)
		}
		rest := s.retired[:0]
		for _, r := range s.retired {
			if r.outstanding(now) {
				rest, keep = append(rest, r), append(keep, r)
			} else {
				idle = append(idle, r)
			}
		}
		clear(s.retired[len(rest):])
		s.retired = rest
		if s.current == nil && len(s.retired) == 0 {
			s.maintained = false
		}
		on := s.maintained
		s.mu.Unlock()
		for _, k := range keep {
			if k.sinceContact() >= k.ttl/4 {
				s.c.keepSession(k)
			}
		}
		for _, i := range idle {
			s.c.closeSession(s.c.ctx, i)
		}
		if !on {
			return
		}
	}
}

// keepSession starts the session's ttl again.
func (c *Client) keepSession(s *session) {
	ctx, cancel := context.WithTimeout(c.ctx, s.ttl/4)
	defer cancel()
	began := time.Now()
	err := c.run(ctx, sessionRequest(http.MethodPut, s))
	switch e, _ := err.(*Error); {
	case err == nil:
		s.noteContact(began)
	case e.Code == "session_expired":
		s.expire()
	default:
		c.cfg.Logger.Debug("trivet: keeping a session alive failed", "error", err)
	}
}

// closeSession tells the cluster to forget a session. If that fails, the session ends after its
// ttl.
func (c *Client) closeSession(ctx context.Context, s *session) {
	s.expire()
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	r := sessionRequest(http.MethodDelete, s)
	r.bestEffort = true
	if err := c.run(ctx, r); err != nil {
		c.cfg.Logger.Debug("trivet: closing a session failed", "error", err)
	}
}

func sessionRequest(method string, s *session) *request {
	return &request{
		op: "session", method: method, path: sessionsPath + "/" + strconv.FormatUint(s.id, 10), write: true, idempotent: true,
		kept: &s.credential,
		decode: func(a *answer) error {
			if a.mediaType != jsonType || !json.Valid(a.body) {
				return errNotJSON
			}
			return nil
		},
	}
}

// close closes all sessions. The client's calls must have ended.
func (s *sessions) close() {
	s.mu.Lock()
	all := s.retired
	if s.current != nil {
		all = append(all, s.current)
	}
	s.current, s.retired = nil, nil
	s.mu.Unlock()
	timeout := closeTimeout
	if s.c.members.silent() {
		timeout = unreachableCloseTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, open := range all {
		s.c.closeSession(ctx, open)
	}
}

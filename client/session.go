package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// Sessions
//
// A write is identified by a session and a sequence number (seq). The cluster caches the result for each seq
// and returns it for duplicates, so the client can retry a write across failovers and lost responses without
// applying it twice.
//
// Each request acknowledges a prefix of the seqs, which lets the cluster discard their results. A seq is done
// once its result has arrived, or its write is known never to be applied. A seq whose outcome is unknown is
// held, that is, left unacknowledged, so that Resolve can still query it.
//
// The cluster limits the number of unacknowledged seqs and the total size of their results, so an old write
// that is in flight or held can fill the session. The session is then retired: it keeps its writes, and new
// writes use a new session. No write ever waits for another's outcome.

const (
	sessionsPath = "/v1/sessions"

	// sessionTTL is how long the cluster keeps an unused session.
	sessionTTL = 60 * time.Second
	// windowSeqs is the maximum number of unacknowledged seqs. The cluster allows 65,536, but only 16 MiB of
	// cached results, and a small result takes about 256 bytes.
	windowSeqs = 16384
	// A session holds at most maxHeld seqs, each for at most heldFor. A client keeps at most maxRetired retired
	// sessions, only one of which may be full. Beyond a limit, the oldest is dropped and its writes can no
	// longer be resolved.
	maxHeld    = 1024
	heldFor    = 10 * time.Minute
	maxRetired = 8
	// noSessionFor is how long writes are sent without a session after the cluster has refused to open one.
	noSessionFor = 5 * time.Second
	// closeTimeout is how long Close spends closing sessions. unreachableCloseTimeout applies if no member has
	// responded recently: the attempt will probably fail, and the sessions expire anyway.
	closeTimeout            = 500 * time.Millisecond
	unreachableCloseTimeout = 50 * time.Millisecond
)

// session is the client's state for one cluster session.
type session struct {
	client   *Client
	id       uint64
	ttl      time.Duration
	timeline *timeline // the timeline of the cluster that holds the session
	// credential is the token that opened the session. The cluster ties the session to that token's name.
	credential keptCredential
	// closesWhenIdle is set once the closeWhenIdle goroutine has been started.
	closesWhenIdle atomic.Bool

	mu sync.Mutex
	// All seqs up to acked are done, and next is the next seq to assign. For those in between, done is a bitmap
	// indexed by seq % windowSeqs.
	acked, next uint64
	done        [windowSeqs / 64]uint64
	// held lists the tickets of writes with unknown outcomes, oldest first.
	held []*ticket
	// contact is the send time of the last request that got a response.
	contact time.Time
	// over is set once the session has expired, is being closed, or was dropped from the retired sessions.
	over bool
	// full is set once the session's result cache in the cluster is full and no ack can free space.
	full bool
}

// assignSeqs gives each call a seq. It returns false if the session is over or full, or its window is too small
// for all of them.
func (s *session) assignSeqs(list []*call) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over || s.full || s.next+uint64(len(list)) > s.acked+windowSeqs {
		return false
	}
	for _, a := range list {
		a.session, a.seq = s, s.next
		s.next++
	}
	return true
}

// ack returns the acknowledgment for the next request: the highest seq up to which all seqs are done.
func (s *session) ack() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.acked
}

// conclude marks the seqs of calls with a known outcome as done, and holds the seqs of the remaining calls for
// Resolve. The calls must belong to this session and must not be in flight.
func (s *session) conclude(list []*call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range list {
		if a.session == nil {
			continue // the call has left this session (reassignSeqs)
		}
		known := a.result != nil || !a.unknown
		if a.err != nil {
			known = a.err.Outcome == NotApplied
		}
		if known {
			s.markDone(a.seq)
			continue
		}
		t := a.ensureTicket()
		if a.err != nil {
			a.err.ticket = t
			s.over = s.over || a.err.Code == "session_expired"
		}
		s.hold(t)
	}
	s.advance()
}

// markDone marks a seq as done. advance must follow, to update acked.
func (s *session) markDone(seq uint64) {
	s.done[seq%windowSeqs/64] |= 1 << (seq % 64)
}

func (s *session) advance() {
	for s.acked+1 < s.next {
		word, bit := &s.done[(s.acked+1)%windowSeqs/64], uint64(1)<<((s.acked+1)%64)
		if *word&bit == 0 {
			return
		}
		*word &^= bit
		s.acked++
	}
}

// hold keeps a ticket's seq unacknowledged, so that the cluster retains its result for Resolve. It does not
// hold a seq whose outcome is already known or whose session is over.
func (s *session) hold(t *ticket) {
	switch {
	case t.isKnown():
		s.markDone(t.seq)
		return
	case s.over:
		t.giveUp()
		return
	}
	t.heldSince = time.Now()
	s.held = append(s.held, t)
	if len(s.held) > maxHeld {
		s.giveUpOldest()
	}
}

func (s *session) giveUpOldest() {
	s.held[0].giveUp()
	s.markDone(s.held[0].seq)
	s.held[0] = nil
	s.held = s.held[1:]
}

// release marks the seq of a ticket as done, because it was resolved.
func (s *session) release(t *ticket) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, h := range s.held {
		if h == t {
			s.held = append(s.held[:i], s.held[i+1:]...)
			s.markDone(t.seq)
			s.advance()
			return
		}
	}
}

// noteContact records a response to a request that was sent at the given time.
func (s *session) noteContact(sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sent.After(s.contact) {
		s.contact = sent
	}
}

// expire marks the session as over and abandons its held seqs.
func (s *session) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.over = true
	for _, t := range s.held {
		t.giveUp()
	}
	s.held = nil
}

// endIfIdle marks the session as over if nothing is outstanding, and reports whether it is over.
func (s *session) endIfIdle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.over = s.over || s.acked+1 == s.next
	return s.over
}

// outstanding reports whether the session is not over and has a seq that is not done. It first drops seqs that
// have been held for longer than heldFor.
func (s *session) outstanding(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.held) > 0 && now.Sub(s.held[0].heldSince) > heldFor {
		s.giveUpOldest()
	}
	s.advance()
	return !s.over && s.acked+1 < s.next
}

// sinceContact returns the time that has passed since s.contact. It takes the larger of the monotonic and wall
// clock readings, because the monotonic clock stops while the machine is suspended. It is only a heuristic;
// safety does not depend on it.
func (s *session) sinceContact() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(time.Since(s.contact), time.Now().Round(0).Sub(s.contact.Round(0)))
}

// resultCacheFull reports whether a write was rejected because its session's result cache is full.
func (e *Error) resultCacheFull() bool { return e.Subcode == trivetpb.SubcodeSessionFull }

// noteCacheFull records that a call was rejected because the session's result cache is full. It reports whether
// the session is full for good, meaning that acks cannot free space: a seq is held, or the call was already
// rejected at the same ack.
func (s *session) noteCacheFull(a *call) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.full = s.full || len(s.held) > 0 || a.cacheFullAt == s.acked+1
	a.cacheFullAt = s.acked + 1
	return s.full
}

// isFull reports whether the session's result cache is full for good. A nil session is never full.
func (s *session) isFull() bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.full
}

// needsReplacing reports whether writes should move to a new session if they safely can.
func (s *session) needsReplacing() bool { return s.isFull() || s.mayBeExpired() }

// mayBeExpired reports whether the session may be unusable by the time a request arrives: it is over, has been
// out of contact for most of its TTL, belongs to an earlier timeline, or was opened with a token that has since
// been rejected.
func (s *session) mayBeExpired() bool {
	s.mu.Lock()
	over := s.over
	s.mu.Unlock()
	return over || s.credential.replaced.Load() || s.timeline != s.client.timeline() || s.sinceContact() >= s.ttl*3/4
}

// header returns the Trivet-Session header for an unbatched write.
func (s *session) header(seq uint64) string {
	return strconv.FormatUint(s.id, 10) + ";seq=" + strconv.FormatUint(seq, 10) + ";ack=" + strconv.FormatUint(s.ack(), 10)
}

// openSessionOp is the op of a request that opens a session. contextError uses it to report that a write was
// still waiting for its session.
const openSessionOp = "open a session"

// sessions manages a client's current and retired sessions.
type sessions struct {
	c  *Client
	mu sync.Mutex
	// current is the session for new writes, or nil if the next write must open one.
	current *session
	// opening is non-nil while a session is being opened, and is closed when that succeeds or fails.
	opening chan struct{}
	// retired holds sessions that take no new writes but are not closed yet, oldest first.
	retired []*session
	// Writes are sent without a session until noSessionUntil.
	noSessionUntil time.Time
	// maintained is set while maintain is running.
	maintained bool
}

// assignSeqs gives each write of a batch a seq, opening a session if necessary, and returns the session. It
// returns nil if the writes must be sent without one.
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

// reassignSeqs moves a batch from a full or possibly expired session to a new one. With the old seqs, the
// cluster would reject the writes, and the client could not tell whether they had been applied. No attempt of
// the calls may have been applied, because a second seq could apply a write twice. An error is final.
//
// A call that is canceled by the time this returns must not be sent: its ticket may hold the old seq.
func (s *sessions) reassignSeqs(ctx context.Context, b *batch, old *session) (*session, *Error) {
	old.conclude(b.calls) // the calls were not applied, and under these seqs never will be
	for _, a := range b.calls {
		a.unsend() // markSent may have marked it for a request that was never sent
		a.session, a.seq, a.cacheFullAt = nil, 0, 0
	}
	fresh, e := s.assignSeqs(ctx, b)
	if e != nil {
		e.Outcome, e.noRetry = NotApplied, true
	}
	return fresh, e
}

// get returns the session for new writes, or nil if they must be sent without one. It calls failed for each
// failed attempt to open a session.
func (s *sessions) get(ctx context.Context, failed func(*Error)) (*session, *Error) {
	if s.c.cfg.DisableSessions {
		return nil, nil
	}
	for {
		s.mu.Lock()
		if cur := s.current; cur != nil {
			// Replace a session that may expire before the write arrives, since the write would fail
			// needlessly. The limit is half the TTL without contact, as after the process was suspended. If
			// writes are outstanding, maintain renews the session, so the limit is three quarters of the TTL.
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
			// Rejecting writes would turn a full session table into an outage. Send them without a session, at
			// the cost of not retrying after a lost response.
			s.c.cfg.Logger.Warn("trivet: cannot open a session; temporarily sending writes without deduplication", "error", e)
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

// refusesSession reports whether the cluster declined to open a session, because a table or queue is full or
// the token lacks permission. It excludes transient failures such as a missing leader, since writes need a
// session most during a failover. It also excludes an invalid token, which would fail the write too.
func (e *Error) refusesSession() bool {
	code, ok := trivetpb.CodeByName(e.Code)
	if !ok || code == trivetpb.Code_UNAUTHENTICATED {
		return false
	}
	status := code.Info().Status
	return (status >= 400 && status < 500) || code == trivetpb.Code_QUOTA_EXCEEDED
}

// openSession opens a session. If a response is lost, it retries, and the orphaned session expires after its
// TTL.
func (c *Client) openSession(ctx context.Context, failed func(*Error)) (*session, *Error) {
	s := &session{client: c, next: 1}
	began := time.Now()
	r := &request{
		op: openSessionOp, method: http.MethodPost, path: sessionsPath, contentType: jsonType,
		body: fmt.Appendf(nil, "{\"ttl\":%q}\n", sessionTTL), write: true, idempotent: true, noOverloadWait: true, onFailure: failed,
		decode: func(a *response) error {
			var doc apijson.Session
			if err := decodeJSON(a, &doc); err != nil {
				return err
			}
			if doc.ID == 0 || doc.TTL <= 0 {
				return missing("session or ttl")
			}
			s.id, s.ttl, s.timeline = doc.ID, time.Duration(doc.TTL), a.timeline
			return nil
		},
	}
	if err := c.run(ctx, r); err != nil {
		return nil, err.(*Error)
	}
	s.contact = began
	s.credential.Store(r.sentToken)
	return s, nil
}

// retire stops using a session for new writes, because it is full, has no seqs left or is over. It does nothing
// if the session was already replaced.
func (s *sessions) retire(full *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != full {
		return
	}
	s.rotateLocked()
}

// rotateLocked makes new writes use a new session. The current one is added to retired if it is full or has
// outstanding seqs. The caller must hold mu.
func (s *sessions) rotateLocked() {
	cur := s.current
	s.current = nil
	switch {
	case cur == nil:
		return
	case cur.isFull():
		// A full session takes an eighth of the cluster's result cache. So always retire it, for maintain to
		// close, and close any older full session now.
		if i := slices.IndexFunc(s.retired, (*session).isFull); i >= 0 {
			older := s.retired[i]
			s.retired = slices.Delete(s.retired, i, i+1)
			_ = s.c.background(func() { s.c.closeSession(s.c.ctx, older) }) // if this fails, it expires after its TTL
		}
	case !cur.outstanding(time.Now()):
		return
	}
	s.retired = append(s.retired, cur)
	if len(s.retired) > maxRetired {
		// Drop the oldest session. Its held writes can no longer be resolved, but those in flight continue.
		s.retired[0].expire()
		s.retired = s.retired[1:]
	}
}

// rotate makes new writes use a new session. Writes that are in flight or have an unknown outcome keep their
// session.
func (s *sessions) rotate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rotateLocked()
}

// maintain renews sessions with outstanding writes and closes unused ones. It returns when none remain.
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
		} else if cur != nil && cur.sinceContact() > cur.ttl/2 && cur.endIfIdle() {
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

// keepSession renews the session's TTL.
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
		c.cfg.Logger.Debug("trivet: failed to renew session", "error", err)
	}
}

// closeSession closes a session in the cluster. If that fails, the session expires after its TTL.
func (c *Client) closeSession(ctx context.Context, s *session) {
	s.expire()
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	r := sessionRequest(http.MethodDelete, s)
	r.bestEffort = true
	if err := c.run(ctx, r); err != nil {
		c.cfg.Logger.Debug("trivet: failed to close session", "error", err)
	}
}

func sessionRequest(method string, s *session) *request {
	return &request{
		op: "session", method: method, path: sessionsPath + "/" + strconv.FormatUint(s.id, 10), write: true, idempotent: true,
		kept: &s.credential,
		decode: func(a *response) error {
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
	if s.c.members.Down() {
		timeout = unreachableCloseTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, open := range all {
		s.c.closeSession(ctx, open)
	}
}

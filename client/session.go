package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"trivet/trivetpb"
)

// Every write is identified by a session, which the client has opened with the cluster, and a seq
// in it. The cluster remembers the answer to each seq. If a write arrives again, it gets that
// answer, and is not applied again. So the client can repeat a write through failovers and lost
// answers, until its answer arrives or its caller gives up.
//
// In return the client tells the cluster what it may forget: each request acknowledges all seqs up
// to some number. A seq is done once its answer has arrived, or once it is certain that the write
// was not applied and never will be. A seq whose outcome is unknown is held back and not
// acknowledged: Resolve needs it to ask what became of the write, and after an ack the cluster
// would have forgotten.
//
// The cluster limits how far seqs may be ahead of the last ack, and how large their answers are
// together. So if an old write is still in flight or held back, the session can fill up. Then it is
// retired: it keeps its writes, and new ones get a new session. So no write ever waits for another
// one's outcome.

const (
	sessionsPath = "/v1/sessions"

	// sessionTTL is how long the cluster remembers a session that it does not hear from.
	sessionTTL = 60 * time.Second
	// windowSeqs is how far seqs may be ahead of the last one acknowledged. The cluster allows
	// 65,536, and 16 MiB for the answers; a small answer takes a quarter of a kilobyte.
	windowSeqs = 16384
	// A session holds back at most maxHeld seqs, each for at most heldFor, and a client has at most
	// maxRetired retired sessions, of which one may be full of answers. Beyond any of these limits
	// the oldest is given up: the outcome of its writes stays unknown for good.
	maxHeld    = 1024
	heldFor    = 10 * time.Minute
	maxRetired = 8
	// noSessionFor is how long writes go without a session after the cluster has refused to open
	// one.
	noSessionFor = 5 * time.Second
	// closeTimeout is how long Close waits for the cluster to forget the sessions. It is
	// unreachableCloseTimeout if no node has answered lately: the attempt is then probably useless,
	// and a session that is not closed ends after its ttl anyway.
	closeTimeout            = 500 * time.Millisecond
	unreachableCloseTimeout = 50 * time.Millisecond
)

// session is one session with the cluster.
type session struct {
	client   *Client
	id       uint64
	ttl      time.Duration
	timeline *timeline // of the cluster that has the session
	// credential is the token that opened the session. The session belongs to its name.
	credential keptCredential
	// closesWhenIdle is set once closeWhenIdle runs.
	closesWhenIdle atomic.Bool

	mu sync.Mutex
	// All seqs up to acked are done. next is the first one that was not given out yet. For those in
	// between, done has a bit at seq % windowSeqs.
	acked, next uint64
	done        [windowSeqs / 64]uint64
	// held are the tickets of unknown outcome, oldest first.
	held []*ticket
	// contact is when the last request was sent that the cluster has answered.
	contact time.Time
	// over: the cluster no longer knows the session, or is being told to forget it.
	over bool
	// full: the cluster has had no room for an answer, and no ack makes any.
	full bool
}

// assignSeqs gives each call a seq. It returns false if the window has no room for all of them.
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

// ack returns the seq up to which all are done, for the next request.
func (s *session) ack() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.acked
}

// conclude marks the seqs of calls with a known outcome as done, and holds back the others. The
// calls must belong to this session and must not be in flight.
func (s *session) conclude(list []*call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range list {
		if a.session == nil {
			continue // it was moved to another session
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

// hold keeps the seq of a ticket from being acknowledged.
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

// noteContact records that the cluster answered a request of the session, sent at that time.
func (s *session) noteContact(sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sent.After(s.contact) {
		s.contact = sent
	}
}

// expire records that the cluster no longer knows the session.
func (s *session) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.over = true
	for _, t := range s.held {
		t.giveUp()
	}
	s.held = nil
}

// retire ends the session if nothing is outstanding, and returns whether it has ended. No more seqs
// are given out then.
func (s *session) retire() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.over = s.over || s.acked+1 == s.next
	return s.over
}

// outstanding reports whether some seq is not done. First it gives up seqs that were held back for
// too long.
func (s *session) outstanding(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.held) > 0 && now.Sub(s.held[0].heldSince) > heldFor {
		s.giveUpOldest()
	}
	s.advance()
	return !s.over && s.acked+1 < s.next
}

// sinceContact returns how long ago the cluster was last heard from. It takes the larger result of
// the monotonic clock and the wall clock, because the former stands still while the machine sleeps.
// It is only used to decide what is worth trying.
func (s *session) sinceContact() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(time.Since(s.contact), time.Now().Round(0).Sub(s.contact.Round(0)))
}

// noRoomForAnswer reports whether a write was refused because its session's answers are too large
// together. The code is that of any full queue, for which another session would not help.
func (e *Error) noRoomForAnswer() bool {
	return e.Code == "overloaded" && strings.HasPrefix(e.Detail, "the answers of session ")
}

// noteNoRoom records that refusal of a call, and reports whether the session is full. It is unless
// an ack can make room: it cannot if a seq is held back, and it has not if the call was refused
// before at the same ack.
func (s *session) noteNoRoom(a *call) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.full = s.full || len(s.held) > 0 || a.noRoomAt == s.acked+1
	a.noRoomAt = s.acked + 1
	return s.full
}

// isFull returns false for nil.
func (s *session) isFull() bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.full
}

// spent reports whether writes that can take the seq of another session should.
func (s *session) spent() bool { return s.isFull() || s.mayBeExpired() }

// mayBeExpired reports whether the cluster may no longer know the session when a request arrives:
// it has said so, it has not heard from the session for most of the ttl, or the client has moved to
// another timeline. If the session's token was refused, the session may be of no use either: the
// cluster may not let the present token use it.
func (s *session) mayBeExpired() bool {
	s.mu.Lock()
	over := s.over
	s.mu.Unlock()
	return over || s.credential.replaced.Load() || s.timeline != s.client.timeline() || s.sinceContact() >= s.ttl*3/4
}

// header returns the value of Trivet-Session for a write in a request of its own.
func (s *session) header(seq uint64) string {
	return strconv.FormatUint(s.id, 10) + ";seq=" + strconv.FormatUint(seq, 10) + ";ack=" + strconv.FormatUint(s.ack(), 10)
}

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
		c.cfg.Logger.Debug("trivet: failed to renew session", "error", err)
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
		c.cfg.Logger.Debug("trivet: failed to close session", "error", err)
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
	if s.c.members.Down() {
		timeout = unreachableCloseTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, open := range all {
		s.c.closeSession(ctx, open)
	}
}

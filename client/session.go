package client

import (
	"strconv"
	"strings"
	"sync"
	"time"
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

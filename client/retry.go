package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"trivet/internal/trivetpb"
)

const (
	// readTimeout is how long a read waits for one member before trying the next. It doubles with each round,
	// in case the whole cluster is slow.
	readTimeout = 2 * time.Second
	// writeTimeout is the equivalent for an unbatched write. It is extended by the time needed to send the body
	// at bodyPace bytes per second.
	writeTimeout = batchTimeout
	bodyPace     = 8 << 20

	// The backoff between rounds grows from minRetryPause to maxRetryPause. The cap is near the duration of an
	// election, so that calls resume soon after one.
	minRetryPause = 10 * time.Millisecond
	maxRetryPause = 500 * time.Millisecond
)

// do executes a call. It tries the members in rounds until one succeeds, a failure is final (see verdict),
// another round would not help, or the call times out or is canceled. A non-nil error is an *Error.
func (c *Client) do(ctx context.Context, r *request) (err error) {
	if c.cfg.OnCall != nil {
		defer func(ctx context.Context, start time.Time) { c.observe(ctx, r, start, err) }(ctx, time.Now())
	}
	r.traceparent = c.traceparent(ctx)
	begin := c.begin
	switch {
	case r.runsCallerCode:
		begin = c.attach // these requests also have noTimeout set
	case r.noTimeout:
		begin = c.enter
	}
	ctx, end, err := begin(ctx)
	if err != nil {
		return r.contextError(err, &attemptLog{})
	}
	defer end()
	if r.wantsSession && !r.identified {
		return c.runInSession(ctx, r)
	}
	return c.run(ctx, r)
}

// runInSession is run for an unbatched write. It first assigns the write a seq.
func (c *Client) runInSession(ctx context.Context, r *request) error {
	a := &call{kind: r.kind, key: r.key, write: true}
	s, e := c.sessions.assignSeqs(ctx, &batch{calls: []*call{a}})
	if e != nil {
		e.op, e.Outcome = r.op, NotApplied // the write itself was not sent
		return e
	}
	if s == nil {
		return c.run(ctx, r)
	}
	r.sessionCall = a
	r.bindSession(s)
	err := c.run(ctx, r)
	if a.err, _ = err.(*Error); err == nil {
		a.result = &trivetpb.Result{}
	}
	if a.session != nil {
		a.session.noteResponse(r.received)
		a.session.conclude([]*call{a})
	}
	return err
}

// reassignSeq moves an unbatched write to a new session if its current one is full or may have expired,
// provided that the write was never sent or was rejected because of that session (unbindSeqIfRejected).
func (c *Client) reassignSeq(ctx context.Context, r *request) *Error {
	a := r.sessionCall
	if a == nil || a.session == nil || a.maybeSent || !a.session.needsReplacing() {
		return nil
	}
	fresh, e := c.sessions.reassignSeqs(ctx, &batch{calls: []*call{a}}, a.session)
	r.bindSession(fresh)
	return e
}

// bindSession binds the request to session s, or to none if s is nil.
func (r *request) bindSession(s *session) {
	r.identified, r.hasSession, r.kept = s != nil, s != nil, nil
	if s != nil {
		r.kept = &s.credential
	}
}

// run is the retry loop of do. The caller must ensure that ctx ends when the client is closed.
func (c *Client) run(ctx context.Context, r *request) error {
	c.refresh()
	var past attemptLog
	_, hasDeadline := ctx.Deadline()
	hasTimeout := r.addedDeadline || !hasDeadline
	served := r.served
	if served == nil {
		served = new(time.Now())
	}
	for round := 0; ; round++ {
		var asked time.Duration
		otherNodes, responded, otherClusters := false, false, true
		var gone *Error   // the error from a member that has compacted its log
		var tooSlow *node // skipped if the round lists it again: the request probably needs a longer timeout
	nodes:
		for _, n := range c.members.Order(r.latencyKind(), r.batchSize > 0 && round == 0) {
			began := time.Now()
			switch {
			case ctx.Err() != nil:
				return r.contextError(context.Cause(ctx), &past)
			case hasTimeout && began.Sub(*served) >= c.cfg.Timeout:
				return r.contextError(context.DeadlineExceeded, &past)
			case n == tooSlow:
				continue
			}
			timeout := r.timeoutIn(round) // computed for each attempt, because onFailure may change nodeTimeout
			limit := timeout
			if r.usesAdaptiveTimeout() {
				limit = c.members.Timeout(n, r.latencyKind(), past.attempts, timeout)
			}
			r.exchangeState = exchangeState{responded: -1}
			e := c.attempt(ctx, n, r, limit)
			if e == nil {
				if r.responded >= 0 || r.batchSize == 0 { // a batch whose calls were all canceled sends nothing
					c.members.Succeeded(n)
				}
				return nil
			}
			c.noteFailure(ctx, n, r, e, time.Since(began))
			if e.timedOut() && time.Since(began) > limit/2 {
				if limit < timeout {
					c.members.TimedOut(n, r.latencyKind())
				} else {
					tooSlow = n
				}
			}
			// Restart Config.Timeout if a member has been serving the request. That excludes a write that was
			// never sent, which spent its time connecting.
			waited := r.longPoll && time.Since(began) > readTimeout/2 && !(r.write && e.unsent())
			if waited || time.Since(began) > 2*timeout || errors.Is(e, errFailover) {
				*served = time.Now()
			}
			past.add(r, e)
			responded = responded || e.Status != 0
			otherClusters = otherClusters && e.Code == codeWrongCluster
			if r.onFailure != nil {
				r.onFailure(e)
			}
			if r.ownLog && e.Code == "compacted" {
				gone = e
			}
			if e.Code == "overloaded" {
				asked = max(asked, e.retryAfter)
			}
			v := r.verdict(e)
			if v == final {
				return r.failure(ctx, e, &past)
			}
			r.failedAttempts++
			c.cfg.Logger.Debug("trivet: an attempt failed", "attempt", past.attempts, "error", e)
			switch v {
			case anywhere:
				otherNodes = true
			case laterOnly:
				otherNodes = true
				break nodes
			}
		}
		if gone != nil {
			return past.error(gone) // no reachable member has the entries
		}
		if !otherNodes || otherClusters || (r.bestEffort && !responded) {
			// Another round would not help.
			return r.failure(ctx, past.last, &past)
		}
		if !c.retryPause(ctx, round, asked) {
			if ctx.Err() != nil {
				return r.contextError(context.Cause(ctx), &past)
			}
			return past.error(past.last)
		}
	}
}

// timeoutIn returns the per-member timeout for the given round.
func (r *request) timeoutIn(round int) time.Duration {
	switch {
	case r.longPoll:
		return r.nodeTimeout
	case r.nodeTimeout > 0:
		return r.nodeTimeout << min(round, 5)
	}
	if r.write {
		return (writeTimeout + time.Duration(len(r.body))*time.Second/bodyPace) << min(round, 5)
	}
	return readTimeout << min(round, 5)
}

// attemptLog summarizes a call's failed attempts.
type attemptLog struct {
	attempts int
	// last is the most informative failure so far, or nil.
	last *Error
	// unknown is set if some attempt may have been applied or may still be.
	unknown bool
}

// add records a failed attempt.
func (c *attemptLog) add(r *request, e *Error) {
	c.attempts++
	if r.identified && cachedErrorCodes[e.Code] && e.Outcome == NotApplied && !r.keyOwnedByOldToken(e) {
		c.unknown = false
	} else if e.Outcome == Unknown {
		c.unknown = true
	}
	c.last = moreInformative(c.last, e)
}

// keyOwnedByOldToken reports whether an idempotency key conflict may be with this same write, sent earlier
// under a token that has since been rejected. Such an error does not prove that earlier attempts were not
// applied.
func (r *request) keyOwnedByOldToken(e *Error) bool {
	return e.Code == "idempotency_key_reused" && r.kept != nil && r.kept.replaced.Load()
}

// moreInformative returns the more informative of two failures, of which e is the later. From most to least
// informative: an error response, no response, an expired deadline, and a demand for HTTPS, which the client
// handles itself.
func moreInformative(last, e *Error) *Error {
	if last != nil && last.Code != e.Code {
		switch codeHTTPSRequired {
		case last.Code:
			return e
		case e.Code:
			return last
		}
	}
	if last == nil || e.Status != 0 || (last.Status == 0 && !errors.Is(e, context.DeadlineExceeded)) {
		return e
	}
	return last
}

// error returns e as the call's error, marked Unknown if any attempt's outcome is unknown.
func (c *attemptLog) error(e *Error) *Error {
	if c.unknown {
		e.Outcome = Unknown
	}
	return e
}

// cachedErrorCodes are the error codes that the cluster caches as a write's result, under its idempotency key or
// seq. Such an error proves that earlier attempts of unknown outcome were not applied either, since they got or
// will get the same result. Any other error, such as a member's failure to accept the write, says nothing about
// earlier attempts.
var cachedErrorCodes = map[string]bool{
	"precondition_failed":    true,
	"not_a_number":           true,
	"overflow":               true,
	"lease_not_found":        true,
	"guard_failed":           true,
	"locked":                 true,
	"idempotency_key_reused": true,
	"pool_not_found":         true,
	"pool_conflict":          true,
	"key_not_found":          true,
	codeKeyExists:            true,
	"out_of_bounds":          true,
	"no_ttl":                 true,
	"not_a_document":         true,
	"job_lost":               true,
	"not_found":              true,
	"not_unique":             true,
	"not_indexable":          true,
	// Returned by Compact, or by a Txn that reads a past revision.
	"compacted":       true,
	"future_revision": true,
}

// verdict is the retry decision after a failed attempt.
type verdict int

const (
	// final ends the call with this error.
	final verdict = iota
	// otherNode tries the remaining members, but does not justify another round.
	otherNode
	// anywhere tries the remaining members immediately, then all members again after a backoff.
	anywhere
	// laterOnly retries only after a backoff.
	laterOnly
)

// retries reports whether the request may be sent again after this failure.
func (r *request) retries(e *Error) bool { return r.verdict(e) != final }

// verdict decides whether and where to retry a request after a failed attempt. A request that is not repeatable
// is retried only if it was certainly not applied.
func (r *request) verdict(e *Error) verdict {
	if !r.repeatable() && e.Outcome != NotApplied {
		return final
	}
	switch {
	case e.noRetry:
		return final
	case e.Code == "locked":
		// A retry could succeed once the lock is free, but the caller did not ask to wait.
		return final
	case e.Code == "upgrading":
		// The feature level is the same on all members, and an upgrade can take hours.
		return final
	case e.Code == "overloaded" && r.noOverloadWait:
		return final
	case r.ownLog && e.Code == "compacted":
		return otherNode
	case e.Code == "overloaded" && r.write:
		// Any other member would forward the write to the same full queue.
		return laterOnly
	case e.Retryable:
		return anywhere
	case e.Code == codeUnavailable:
		return otherNode
	case r.repeatable() && (e.Code == "internal" || e.Code == codeBadResponse):
		return otherNode
	}
	return final
}

// failure returns the error for a call whose last attempt failed with e. If the attempt failed because the
// context ended, that is the context's error.
func (r *request) failure(ctx context.Context, e *Error, past *attemptLog) error {
	if ctx.Err() != nil && (e.Status == 0 || errors.Is(e, ctx.Err())) {
		past.last = e
		return r.contextError(context.Cause(ctx), past)
	}
	return past.error(e)
}

// contextError returns the error for a call whose context has ended, including its most informative failure.
func (r *request) contextError(cause error, past *attemptLog) error {
	e := r.newError(!past.unknown)
	e.causes = []error{foreignError{cause}}
	switch {
	case errors.Is(cause, ErrClosed):
		e.Code, e.Detail = codeClosed, "the client was closed"
	case errors.Is(cause, context.DeadlineExceeded):
		e.Code, e.Detail, e.Retryable = codeTimeout, "deadline exceeded", true
	default:
		e.Code, e.Detail, e.Retryable = codeCanceled, cause.Error(), true
		if !errors.Is(cause, context.Canceled) { // the caller canceled with a custom cause
			e.causes = append(e.causes, context.Canceled)
		}
	}
	last := past.last
	if last == nil {
		return e
	}
	e.causes = append(e.causes, attemptError{last})
	e.Status, e.Node = last.Status, last.Node
	what := last.Code
	if last.Detail != "" {
		what += ": " + last.Detail
	}
	switch {
	case last.Status == 0 && errors.Is(last, cause) && last.op == openSessionOp:
		e.Detail += "; still waiting for a session to open"
	case last.Status == 0 && errors.Is(last, cause):
		e.Detail += fmt.Sprintf("; no response to attempt %d", past.attempts)
	case past.attempts == 1:
		e.Detail += "; last error: " + what
	default:
		e.Detail += fmt.Sprintf("; last error after %d attempts: %s", past.attempts, what)
	}
	return e
}

// retryPause sleeps between rounds, using exponential backoff with jitter. If an overloaded member requested a
// delay (asked), it sleeps 1 to 1.5 times that long. It returns false if ctx ends, or would end before the
// requested delay.
func (c *Client) retryPause(ctx context.Context, round int, asked time.Duration) bool {
	left := timeLeft(ctx)
	span := min(minRetryPause<<min(round, 10), maxRetryPause)
	d := span/2 + rand.N(span/2)
	if asked > 0 {
		if asked >= left {
			return false
		}
		d = asked + rand.N(asked/2)
	}
	// Leave time for one more attempt.
	d = max(min(d, max(left/2, asked)), time.Millisecond)
	return sleep(ctx, d)
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

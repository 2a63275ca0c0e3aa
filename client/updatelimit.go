package client

import (
	"context"
	"errors"
	"time"
)

// minCommitMargin is the time that an update expects a commit to need, until it has seen a slower one.
const minCommitMargin = 100 * time.Millisecond

// errTooLate ends an attempt whose function has returned too close to the deadline, or after it.
var errTooLate = errors.New("trivet: too little time is left to commit")

// commitLimit keeps an update from starting a commit just before its deadline. Such a commit would probably time
// out in flight, which leaves its outcome unknown.
type commitLimit struct {
	// timeout is the time that the update had at its start. slowest is the duration of its slowest commit.
	timeout, slowest time.Duration
}

// commit calls send if enough time is left, and otherwise returns errTooLate.
func (l *commitLimit) commit(ctx context.Context, send func() (TxnResult, error)) (TxnResult, error) {
	if timeLeft(ctx) <= max(min(minCommitMargin, l.timeout/20), min(2*l.slowest, l.timeout/10)) {
		return TxnResult{}, errTooLate
	}
	began := time.Now()
	defer func() { l.slowest = max(l.slowest, time.Since(began)) }()
	return send()
}

// expired waits for the end of the context, on which callers may rely, and returns the update's error. round is the
// duration of the last attempt.
func (l *commitLimit) expired(ctx context.Context, conflicts int, round time.Duration) error {
	<-ctx.Done()
	var past attemptLog
	if conflicts > 0 && round <= l.timeout/2 {
		past.add(&request{}, &Error{Code: "precondition_failed", Detail: "every attempt conflicted with a concurrent write", Outcome: NotApplied})
		past.attempts = conflicts
	}
	err := (&request{op: "update", write: true}).contextError(context.Cause(ctx), &past)
	if e, ok := err.(*Error); ok && e.Code == codeTimeout && past.last == nil {
		e.Detail += "; the function used up the timeout, after " + round.Round(time.Millisecond).String() + " including its reads, so nothing was committed"
	}
	return err
}

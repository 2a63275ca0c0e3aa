package client

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"trivet/trivetpb"
)

// Outcome is what became of a write that failed.
type Outcome int

const (
	// Unknown: the write may have been applied, or may yet be. It is the zero value, because an
	// outcome that is not proven is unknown.
	Unknown Outcome = iota
	// NotApplied: it certainly was not applied, and will not be.
	NotApplied
)

func (o Outcome) String() string {
	if o == NotApplied {
		return "not_applied"
	}
	return "unknown"
}

// The errors that callers distinguish, with errors.Is. An error may match several.
var (
	// ErrUnknown: the write may have been applied, or may yet be; Client.Resolve finds out. (Repeat a write
	// that has an idempotency key instead.) Every other error of a write proves that it was not applied. No error of a read matches it.
	ErrUnknown = errors.New("trivet: the outcome is unknown")

	// ErrNotFound: there is no such key (at the revision that was read).
	ErrNotFound = errors.New("trivet: not found")
	// ErrConflict: the condition of a write (IfRevision, IfAbsent, IfExists) does not hold.
	// Error.ModRevision is the key's present one, 0 if the key does not exist.
	ErrConflict = errors.New("trivet: the condition does not hold")
	// ErrGuardFailed: the lock is not held, or the partition is not owned, with the token of the
	// write's guard (any more). Also: a lock could not be released because it is not held with the
	// given token.
	ErrGuardFailed = errors.New("trivet: the guarding lock or partition is not held")
	// ErrLocked: another holder has the lock. Error.Holder says which.
	ErrLocked = errors.New("trivet: the lock is held")
	// ErrLeaseNotFound: there is no such lease (any more).
	ErrLeaseNotFound = errors.New("trivet: lease not found")
	// ErrLeaseLost: a lease that was kept alive has ended or, as far as the client knows, may have
	// ended. ErrLockLost: the same for a lock.
	ErrLeaseLost = errors.New("trivet: the lease is lost")
	ErrLockLost  = errors.New("trivet: the lock is lost")
	// ErrJobLost: the job of a Queue is not this worker's any more.
	ErrJobLost = errors.New("trivet: the job is lost")
	// ErrPoolNotFound: there is no such pool, no such instance in it (any more), or the partition
	// has no owner.
	ErrPoolNotFound = errors.New("trivet: pool or instance not found")
	// ErrPoolConflict: the state of the pool does not allow the call. Error.Detail says why.
	ErrPoolConflict = errors.New("trivet: the pool does not allow it")
	// ErrIdempotencyKeyReused: the idempotency key was used for another write.
	ErrIdempotencyKeyReused = errors.New("trivet: the idempotency key belongs to another write")
	// ErrSessionExpired: the cluster no longer knows the write's session, because it had not heard
	// from this process for a minute, or because its state was replaced by a snapshot. The error
	// also matches ErrUnknown, for good. Later writes get a new session.
	ErrSessionExpired = errors.New("trivet: the session has expired")
	// ErrNotANumber: the value that Add should change is not a decimal number.
	ErrNotANumber = errors.New("trivet: not a number")
	// ErrOverflow: the sum of Add does not fit into an int64.
	ErrOverflow = errors.New("trivet: overflow")
	// ErrCompacted: the cluster no longer has the revision. Error.CompactRevision is the oldest
	// that it has, Error.Revision the present one.
	ErrCompacted = errors.New("trivet: the revision is compacted")
	// ErrFutureRevision: the revision does not exist yet. Error.Revision is the
	// present one.
	ErrFutureRevision = errors.New("trivet: the revision is in the future")
	// ErrTooLarge: the request or its answer is too large. Error.Limit is the limit.
	ErrTooLarge = errors.New("trivet: too large")
	// ErrBadRequest: the request itself is wrong, and will be wrong again.
	ErrBadRequest = errors.New("trivet: bad request")
	// ErrDenied is both of the next two.
	ErrDenied = errors.New("trivet: denied")
	// ErrUnauthenticated: the cluster asks for a token and has got none, or does not know it: it was
	// revoked, has ended, or is of another cluster. If Config.TokenFile has another token by then, the
	// client tries that first.
	ErrUnauthenticated = errors.New("trivet: no valid token")
	// ErrPermissionDenied: the token does not allow this. Error.Detail says what it lacks.
	ErrPermissionDenied = errors.New("trivet: the token does not allow it")
	// ErrTokenNotFound: there is no such API token (any more).
	ErrTokenNotFound = errors.New("trivet: API token not found")
	// ErrMemberConflict: the present membership does not allow the change.
	ErrMemberConflict = errors.New("trivet: the membership does not allow it")
	// ErrQuota: the store is full. Reads and deletes still work.
	ErrQuota = errors.New("trivet: the quota is exceeded")

	// ErrUnavailable: the cluster, or the way to it, could not serve the call in its time. The same
	// call may succeed later. Whether it is safe to repeat a write is another question: see
	// ErrUnknown. ErrOverloaded, ErrNoLeader and ErrNotFresh are kinds of it.
	ErrUnavailable = errors.New("trivet: unavailable")
	// ErrOverloaded: a node's queue was full for the whole time of the call, or the client's own
	// queue is full.
	ErrOverloaded = errors.New("trivet: overloaded")
	// ErrNoLeader: the cluster had no leader for the whole time of the call.
	ErrNoLeader = errors.New("trivet: no leader")
	// ErrNotFresh: no node reached the revision of MinRevision in the call's time.
	ErrNotFresh = errors.New("trivet: not fresh")

	// ErrDocument: a value is not a JSON document of the View's type, or the value to write cannot
	// be encoded.
	ErrDocument = errors.New("trivet: not a document of the type")

	// ErrClosed: the Client was closed before or during the call.
	ErrClosed = errors.New("trivet: the client is closed")
)

// Codes of the client itself, in addition to those of the HTTP API.
const (
	// codeUnavailable: a node did not answer.
	codeUnavailable = "unavailable"
	// codeBadResponse: an answer that no node gives, or an incomplete one.
	codeBadResponse = "bad_response"
	// codeWrongCluster: the node that answered belongs to another cluster.
	codeWrongCluster = "wrong_cluster"
	// codeCanceled: the caller's context was cancelled.
	codeCanceled = "canceled"
	// codeLeaseLost, codeLockLost: what the client kept alive may have ended.
	codeLeaseLost = "lease_lost"
	codeLockLost  = "lock_lost"
	// codeJobLost: a job is not this worker's any more.
	codeJobLost = "job_lost"
	// codeDocument: a value does not fit the type.
	codeDocument = "not_a_document"
	// codeLocal: the caller's own reader or writer failed.
	codeLocal = "local_failure"
	// codeClosed: the client was closed.
	codeClosed = "closed"
	// codeTokenNotFound: the API has not_found for this, as for paths that it does not know.
	codeTokenNotFound = "token_not_found"
	// codeUnauthenticated and codeHTTPSRequired are codes of the API. The client does something about
	// both: see credentials.go, and members.useHTTPS.
	codeUnauthenticated = "unauthenticated"
	codeHTTPSRequired   = "https_required"
	// codeTimeout is also a code of the API. The client uses it for the caller's deadline too.
	codeTimeout = "timeout"
)

// sentinels has the errors that each code matches.
var sentinels = map[string][]error{
	"key_not_found":   {ErrNotFound},
	"lease_not_found": {ErrLeaseNotFound},

	"precondition_failed":    {ErrConflict},
	"guard_failed":           {ErrGuardFailed},
	"locked":                 {ErrLocked},
	"idempotency_key_reused": {ErrIdempotencyKeyReused},
	"session_expired":        {ErrSessionExpired},
	"not_a_number":           {ErrNotANumber},
	"overflow":               {ErrOverflow},
	"compacted":              {ErrCompacted},
	"future_revision":        {ErrFutureRevision},
	"too_large":              {ErrTooLarge},
	"quota_exceeded":         {ErrQuota},
	"member_conflict":        {ErrMemberConflict},
	"pool_not_found":         {ErrPoolNotFound},
	"pool_conflict":          {ErrPoolConflict},

	"bad_request":   {ErrBadRequest},
	"bad_key":       {ErrBadRequest},
	"duplicate_key": {ErrBadRequest},
	// Not ErrNotFound, which is for a key: here the API's path does not exist.
	"not_found":              {ErrBadRequest},
	"method_not_allowed":     {ErrBadRequest},
	"unsupported_media_type": {ErrBadRequest},

	codeUnauthenticated: {ErrDenied, ErrUnauthenticated},
	"permission_denied": {ErrDenied, ErrPermissionDenied},
	codeTokenNotFound:   {ErrTokenNotFound},

	"overloaded":   {ErrUnavailable, ErrOverloaded},
	"no_leader":    {ErrUnavailable, ErrNoLeader},
	"not_fresh":    {ErrUnavailable, ErrNotFresh},
	"draining":     {ErrUnavailable},
	"upgrading":    {ErrUnavailable},
	"internal":     {ErrUnavailable},
	"wrong_member": {ErrUnavailable},

	codeHTTPSRequired: {ErrUnavailable},

	codeTimeout:      {ErrUnavailable},
	codeUnavailable:  {ErrUnavailable},
	codeBadResponse:  {ErrUnavailable},
	codeWrongCluster: {ErrUnavailable},
	codeLeaseLost:    {ErrLeaseLost},
	codeLockLost:     {ErrLockLost},
	codeJobLost:      {ErrJobLost},
	codeClosed:       {ErrClosed},
	codeDocument:     {ErrDocument},
}

// Error says why a call failed. All methods but Open and Close return their errors as *Error. Use
// errors.Is with the errors above; the causes (context.DeadlineExceeded, a *net.OpError) match too.
type Error struct {
	// Code is a problem code of the HTTP API or one of the client's own: unavailable (no answer),
	// bad_response (an answer that no node gives), wrong_cluster (an answer from another cluster),
	// lease_lost, lock_lost, not_a_document (of a View), local_failure (the caller's own reader or
	// writer failed), token_not_found, canceled, closed, timeout.
	Code string
	// Status is the HTTP status of the answer; 0 if there was none.
	Status int
	// Detail is a sentence for people. May be empty.
	Detail string
	// Outcome is what became of a write. For a read it is NotApplied.
	Outcome Outcome
	// Retryable says that the same call may succeed later. Outcome says whether it is safe to
	// repeat it.
	Retryable bool
	// ModRevision goes with ErrConflict, CompactRevision with ErrCompacted,
	// Revision with ErrCompacted and ErrFutureRevision, Limit with ErrTooLarge.
	ModRevision, CompactRevision, Revision, Limit uint64
	// Holder goes with ErrLocked; nil if the node did not name the holder.
	Holder *LockHolder
	// Node is the id of the node that answered, or else the URL of the node that did not. Empty if
	// no node was asked.
	Node string

	// ticket lets Resolve find out the outcome; nil if it cannot.
	ticket *ticket
	// op describes the call: `put "carts/7"`.
	op string
	// causes are what errors.Is and errors.As look at next.
	causes []error
	// noRetry: there must be no further attempt, for example because a part of the answer was
	// already written to the caller.
	noRetry bool
	// retryAfter is how long the node asked the client to wait; 0 if it did not.
	retryAfter time.Duration
}

// Error returns, for example,
//
//	trivet: put "carts/7": precondition_failed: the key is at revision 7 (node n2)
func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString("trivet: ")
	if e.op != "" {
		b.WriteString(e.op + ": ")
	}
	b.WriteString(e.Code)
	if e.Detail != "" {
		b.WriteString(": " + e.Detail)
	} else if e.Code == "precondition_failed" {
		fmt.Fprintf(&b, ": the key is at revision %d", e.ModRevision)
	}
	switch {
	case e.Node != "" && e.Outcome == Unknown:
		b.WriteString(" (node " + e.Node + ", outcome unknown)")
	case e.Node != "":
		b.WriteString(" (node " + e.Node + ")")
	case e.Outcome == Unknown:
		b.WriteString(" (outcome unknown)")
	}
	return b.String()
}

// Is reports whether the error matches target, one of the errors above.
func (e *Error) Is(target error) bool {
	if target == ErrUnknown {
		return e.Outcome == Unknown
	}
	for _, s := range sentinels[e.Code] {
		if s == target {
			return true
		}
	}
	return false
}

// Unwrap returns the causes.
func (e *Error) Unwrap() []error { return e.causes }

// attemptError is the failure of one attempt, as a cause of the call's error. It matches the same
// errors except ErrUnknown: only the call's own Outcome says what is known about the call. Another
// attempt may have settled it, or this one was only a preparation, such as opening a session.
type attemptError struct{ e *Error }

func (a attemptError) Error() string        { return a.e.Error() }
func (a attemptError) Is(target error) bool { return target != ErrUnknown && a.e.Is(target) }
func (a attemptError) Unwrap() []error      { return a.e.causes }

// refusal is the error of a call that the client refuses before anything is sent.
func refusal(op string, code trivetpb.Code, format string, args ...any) *Error {
	return &Error{
		op: op, Code: code.Info().Name, Detail: fmt.Sprintf(format, args...), Outcome: NotApplied,
	}
}

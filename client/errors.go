package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"trivet/internal/trivetpb"
)

// Outcome describes whether a failed write took effect.
type Outcome int

const (
	// Unknown means that the write may have been applied or may still be applied. It is the zero
	// value.
	Unknown Outcome = iota
	// NotApplied means that the write was not applied and never will be.
	NotApplied
)

func (o Outcome) String() string {
	if o == NotApplied {
		return "not_applied"
	}
	return "unknown"
}

// Sentinel errors for use with [errors.Is]. An error may match more than one.
var (
	// ErrUnknown means that a write may have been applied or may still be applied. Use
	// Client.Resolve to find out, or retry the write if it has an idempotency key. Any other error
	// guarantees that the write was not applied. Reads never return ErrUnknown.
	ErrUnknown = errors.New("trivet: outcome unknown")

	// ErrNotFound means that the key does not exist.
	ErrNotFound = errors.New("trivet: not found")
	// ErrKeyExists means that an insert found its key, which is in Error.Key.
	ErrKeyExists = errors.New("trivet: the key exists")
	// ErrConflict means that a precondition (IfRevision, IfAbsent or IfExists) failed.
	// Error.ModRevision is the key's current revision, or 0 if the key does not exist.
	ErrConflict = errors.New("trivet: precondition failed")
	// ErrGuardFailed means that a guarded write or an unlock used a fencing token that does not
	// currently hold the lock or own the partition.
	ErrGuardFailed = errors.New("trivet: the guarding lock or partition is not held")
	// ErrLocked means that the lock is already held. Error.Holder identifies the holder.
	ErrLocked = errors.New("trivet: the lock is held")
	// ErrLeaseNotFound means that the lease does not exist or has expired.
	ErrLeaseNotFound = errors.New("trivet: lease not found")
	// ErrLeaseLost means that a lease being kept alive was revoked, has expired or may have
	// expired. ErrLockLost is the equivalent for a lock.
	ErrLeaseLost = errors.New("trivet: lease lost")
	ErrLockLost  = errors.New("trivet: lock lost")
	// ErrJobLost means that this worker no longer owns the job.
	ErrJobLost = errors.New("trivet: job lost")
	// ErrJobNotFound means that the queue has no such job.
	ErrJobNotFound = errors.New("trivet: job not found")
	// ErrPoolNotFound means that the pool or instance does not exist, or that the partition has no
	// owner.
	ErrPoolNotFound = errors.New("trivet: pool or instance not found")
	// ErrPoolConflict means that the call conflicts with the state of the pool. Error.Detail gives
	// the reason.
	ErrPoolConflict = errors.New("trivet: conflict with the state of the pool")
	// ErrIdempotencyKeyReused means that the idempotency key was already used for a different
	// write.
	ErrIdempotencyKeyReused = errors.New("trivet: idempotency key was used for a different write")
	// ErrSessionExpired means that the write's session no longer exists, because the client was out
	// of contact for a minute or the cluster was restored from a snapshot. The error also matches
	// ErrUnknown and cannot be resolved. Later writes use a new session.
	ErrSessionExpired = errors.New("trivet: the session has expired")
	// ErrNotANumber means that Add, Increment or AddField found a value that is not a decimal
	// integer.
	ErrNotANumber = errors.New("trivet: not a number")
	// ErrOverflow means that a sum does not fit in an int64.
	ErrOverflow = errors.New("trivet: overflow")
	// ErrOutOfBounds means that a sum would violate its Min or Max. Error.Value is the unchanged value.
	ErrOutOfBounds = errors.New("trivet: out of bounds")
	// ErrNoTTL means that Touch found a key without a TTL of its own, or that a lease cannot be renewed because
	// it ends at a fixed time.
	ErrNoTTL = errors.New("trivet: the key has no TTL")
	// ErrNotUnique means that another document has the same values in the unique index Error.Index.
	ErrNotUnique = errors.New("trivet: unique index violated")
	// ErrNotIndexable means that the unique or strict index Error.Index rejects a document that is invalid or
	// has a field of the wrong type or size.
	ErrNotIndexable = errors.New("trivet: the document cannot be indexed")
	// ErrIndexNotFound means that the index does not exist.
	ErrIndexNotFound = errors.New("trivet: index not found")
	// ErrIndexConflict means that the index exists with another definition, or that there are too
	// many indexes.
	ErrIndexConflict = errors.New("trivet: conflict with existing indexes")
	// ErrIndexNotReady means that the index is still building or has failed.
	ErrIndexNotReady = errors.New("trivet: the index is not ready")
	// ErrIndexFailed means that the build that a call waited for has failed. Error.Detail gives the
	// reason. The error also matches ErrIndexNotReady.
	ErrIndexFailed = errors.New("trivet: the index build failed")
	// ErrCompacted means that the revision has been compacted. Error.CompactRevision is the oldest
	// available revision and Error.Revision is the current one.
	ErrCompacted = errors.New("trivet: revision has been compacted")
	// ErrFutureRevision means that the revision does not exist yet. Error.Revision is the current
	// revision.
	ErrFutureRevision = errors.New("trivet: the revision is in the future")
	// ErrTooLarge means that the request, its effect or its result exceeds a limit, which is in Error.Limit. A
	// call whose response exceeds Config.MaxResponseBytes fails with the code bad_response instead, unless the
	// response is a watch frame.
	ErrTooLarge = errors.New("trivet: too large")
	// ErrBadRequest means that the request is invalid and should not be retried.
	ErrBadRequest = errors.New("trivet: bad request")
	// ErrDenied matches any error that matches ErrUnauthenticated or ErrPermissionDenied.
	ErrDenied = errors.New("trivet: denied")
	// ErrUnauthenticated means that the API token is missing, revoked, expired or from another
	// cluster. Before returning it, the client checks Config.TokenFile for a new token.
	ErrUnauthenticated = errors.New("trivet: missing or invalid token")
	// ErrPermissionDenied means that the API token lacks a permission, which Error.Detail names.
	ErrPermissionDenied = errors.New("trivet: permission denied")
	// ErrTokenNotFound means that the API token does not exist.
	ErrTokenNotFound = errors.New("trivet: API token not found")
	// ErrMemberConflict means that the change conflicts with the current membership.
	ErrMemberConflict = errors.New("trivet: conflict with the current membership")
	// ErrQuota means that the write would exceed a quota, such as that of the store or of a prefix. Reads and
	// deletes still succeed.
	ErrQuota = errors.New("trivet: quota exceeded")

	// ErrUnavailable means that the cluster was unreachable or could not serve the call in time.
	// The call may succeed later, but check for ErrUnknown before retrying a write. ErrOverloaded,
	// ErrNoLeader and ErrNotFresh are special cases of it.
	ErrUnavailable = errors.New("trivet: unavailable")
	// ErrOverloaded means that the client's queue is full, or that a member's queue was full for
	// the duration of the call.
	ErrOverloaded = errors.New("trivet: overloaded")
	// ErrNoLeader means that the member could not reach a leader, or that the leader was lost during the call.
	ErrNoLeader = errors.New("trivet: no leader")
	// ErrNotFresh means that no member caught up in time to serve the read: for example, none reached the
	// required minimum revision.
	ErrNotFresh = errors.New("trivet: required revision not reached")

	// ErrWrongCluster means that a member of another cluster responded. The error also matches ErrUnavailable.
	ErrWrongCluster = errors.New("trivet: response from another cluster")

	// ErrDocument means that a View could not decode, encode or update a value without loss, or that Patch
	// found a value that is not valid JSON.
	ErrDocument = errors.New("trivet: invalid document")

	// ErrClosed means that the client, or the Cache or PoolTransport in use, was closed before or during the
	// call.
	ErrClosed = errors.New("trivet: the client is closed")
)

// Error codes generated by the client, in addition to those of the HTTP API.
const (
	// codeUnavailable means that a member did not respond.
	codeUnavailable = "unavailable"
	// codeBadResponse means that a response is incomplete, invalid, too large or not from Trivet.
	codeBadResponse = "bad_response"
	// codeWrongCluster means that the responding member belongs to another cluster.
	codeWrongCluster = "wrong_cluster"
	codeCanceled     = "canceled"
	// codeLeaseLost and codeLockLost mean that a lease or lock being renewed may have expired.
	codeLeaseLost = "lease_lost"
	codeLockLost  = "lock_lost"
	// codeJobLost means that this worker no longer owns the job.
	codeJobLost = "job_lost"
	// codeKeyExists means that an insert found its key. The API reports that as precondition_failed.
	codeKeyExists = "key_exists"
	// codeDocument means that a value cannot be converted to or from its Go type.
	codeDocument = "not_a_document"
	// codeLocal means a failure on the caller's side: its reader or writer failed, or it used a Tx that had
	// ended.
	codeLocal  = "local_failure"
	codeClosed = "closed"
	// The API reports these three as not_found, like an unknown path. The client assigns the specific code.
	codeTokenNotFound = "token_not_found"
	codeJobNotFound   = "job_not_found"
	codeIndexNotFound = "index_not_found"
	// codeIndexFailed means that the build that AwaitIndex waited for has failed.
	codeIndexFailed = "index_failed"
	// codeUnauthenticated and codeHTTPSRequired are API codes that the client handles itself: see
	// credentials.go and members.UseHTTPS.
	codeUnauthenticated = "unauthenticated"
	codeHTTPSRequired   = "https_required"
	// codeTimeout is also a code of the API. The client uses it for the caller's deadline too.
	codeTimeout = "timeout"
)

// sentinels maps each code to the sentinel errors that it matches.
var sentinels = map[string][]error{
	"key_not_found":   {ErrNotFound},
	"lease_not_found": {ErrLeaseNotFound},
	codeKeyExists:     {ErrKeyExists},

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

	"out_of_bounds":   {ErrOutOfBounds},
	"no_ttl":          {ErrNoTTL},
	"not_unique":      {ErrNotUnique},
	"not_indexable":   {ErrNotIndexable},
	"index_conflict":  {ErrIndexConflict},
	"index_not_ready": {ErrIndexNotReady},
	codeIndexFailed:   {ErrIndexFailed, ErrIndexNotReady},
	codeIndexNotFound: {ErrIndexNotFound},
	codeJobNotFound:   {ErrJobNotFound},

	"bad_request":   {ErrBadRequest},
	"bad_key":       {ErrBadRequest},
	"duplicate_key": {ErrBadRequest},
	// This code usually means an unknown API path, so it does not match ErrNotFound, which reports a missing
	// key.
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
	codeWrongCluster: {ErrUnavailable, ErrWrongCluster},
	codeLeaseLost:    {ErrLeaseLost},
	codeLockLost:     {ErrLockLost},
	codeJobLost:      {ErrJobLost},
	codeClosed:       {ErrClosed},
	codeDocument:     {ErrDocument},
}

// Error describes a failed call. Calls to the cluster return errors of type *Error, except that Update passes
// on the error of its function. With [errors.Is], it matches this package's sentinel errors as well as
// underlying causes such as context.DeadlineExceeded.
type Error struct {
	// Code is an error code of the HTTP API or one of these client codes: unavailable (no response),
	// bad_response (invalid response), wrong_cluster (response from another cluster), lease_lost, lock_lost,
	// job_lost, not_a_document (from a View), local_failure (for example, the caller's reader or writer
	// failed), key_exists, token_not_found, job_not_found, index_not_found, index_failed, canceled, closed or
	// timeout.
	Code string
	// Subcode distinguishes some errors of one code, such as the too_large of a value (value_size). It is usually
	// empty.
	Subcode string
	// Status is the HTTP status code of the response, or the one that corresponds to Code for an operation in a
	// batch or a Cache miss. It is 0 if there was no response.
	Status int
	// Detail is an optional human-readable explanation.
	Detail string
	// Outcome reports whether a write may have taken effect. It is NotApplied for reads.
	Outcome Outcome
	// Retryable reports whether the same call may succeed later. Outcome determines whether a retry
	// is safe.
	Retryable bool
	// ModRevision is set for ErrConflict, CompactRevision for ErrCompacted, Revision for
	// ErrCompacted and ErrFutureRevision, and Limit for ErrTooLarge.
	ModRevision, CompactRevision, Revision, Limit uint64
	// Value is set for ErrOutOfBounds, and Index for ErrNotUnique and ErrNotIndexable.
	Value int64
	Index string
	// Remaining is set for ErrOutOfBounds if the counter expires: the time until it does.
	Remaining time.Duration
	// Operation is the part of a transaction that failed, such as "then[1]" or, in a nested one,
	// "else[0].then[2]". Key is its full key, if it has one.
	Operation, Key string
	// Holder is set for ErrLocked if the response identified the holder.
	Holder *LockHolder
	// Node is the ID of the member that responded, or the member's URL if no response identified it. It is
	// empty if the error does not come from a particular member.
	Node string

	// ticket lets Resolve determine the outcome. It is nil if the write cannot be resolved.
	ticket *ticket
	// op describes the call: `put "carts/7"`.
	op string
	// causes is returned by Unwrap.
	causes []error
	// noRetry forbids further attempts, for example because part of the response was already written to the
	// caller.
	noRetry bool
	// retryAfter is the delay that the member requested, or 0.
	retryAfter time.Duration
}

// Error returns a message such as:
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

// Is reports whether the error matches the sentinel error target.
func (e *Error) Is(target error) bool {
	if target == ErrUnknown {
		return e.Outcome == Unknown
	}
	return slices.Contains(sentinels[e.Code], target)
}

// Unwrap returns the underlying errors.
func (e *Error) Unwrap() []error { return e.causes }

// attemptError wraps a failed attempt as a cause of the call's error. It never matches ErrUnknown, because only
// the call's own Outcome decides that: a later attempt may have determined the outcome, or the failed attempt
// may only have been opening a session.
type attemptError struct{ e *Error }

func (a attemptError) Error() string        { return a.e.Error() }
func (a attemptError) Is(target error) bool { return target != ErrUnknown && a.e.Is(target) }
func (a attemptError) Unwrap() []error      { return a.e.causes }

// As lets a caller who unwraps a timeout read the code of the last attempt.
func (a attemptError) As(target any) bool { return errors.As(a.e, target) }

// foreignError wraps the cause of a call's context, or a transport's error, which may contain that cause. The
// cause can be the error of another call, as with errgroup, so a foreignError never matches the verdicts. It still
// matches everything else, such as ErrLockLost or the caller's own errors. It has no Unwrap, which would bypass Is.
type foreignError struct{ error }

// verdicts are the sentinels that report what a call found or did.
var verdicts = []error{
	ErrUnknown, ErrNotFound, ErrKeyExists, ErrConflict, ErrLocked, ErrOutOfBounds, ErrNotUnique, ErrNoTTL, ErrCompacted,
	ErrLeaseNotFound, ErrJobNotFound, ErrPoolNotFound, ErrIndexNotFound, ErrTokenNotFound,
}

func (f foreignError) Is(target error) bool {
	return !slices.Contains(verdicts, target) && errors.Is(f.error, target)
}

func (f foreignError) As(target any) bool { return errors.As(f.error, target) }

// nameSubject makes the detail name a key or a queue, instead of a position in a transaction that the caller has not
// written.
func (e *Error) nameSubject(subject string) {
	for position := range strings.SplitSeq(e.Operation, ".") { // a nested transaction has one for each level
		e.Detail = strings.TrimPrefix(e.Detail, position+": ")
	}
	e.Detail = subject + ": " + strings.TrimPrefix(e.Detail, e.Operation+": ")
}

// notFoundAs gives a not_found error a specific code, unless the member does not know the route.
func notFoundAs(code string, err error) error {
	if e, ok := err.(*Error); ok && e.Code == "not_found" && e.Subcode != trivetpb.SubcodeUnknownPath {
		e.Code = code
	}
	return err
}

// refusal returns the error for a call that the client rejects without sending it.
func refusal(op string, code trivetpb.Code, format string, args ...any) *Error {
	return &Error{
		op: op, Code: code.Info().Name, Detail: fmt.Sprintf(format, args...), Outcome: NotApplied,
	}
}

package client

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"trivet/internal/trivetpb"
)

// ticket identifies a write whose outcome is unknown, for Resolve. It is attached to the write's *Error.
type ticket struct {
	session *session
	seq     uint64
	// kind, key and keys are copied from the call.
	kind callKind
	key  string
	keys KeyRange
	// ops holds the operations of both branches of a transaction. See setOps.
	ops []Op

	// heldSince is guarded by the session's mu.
	heldSince time.Time

	mu sync.Mutex
	// known is set once the outcome is known. result is then set if the write was applied, err if it was
	// rejected, and neither if it never arrived.
	known    bool
	result   *trivetpb.Result
	timeline *timeline // the timeline that result belongs to
	err      *Error
	// lost is set once the outcome can no longer be determined.
	lost bool
	// update is set for the commit of an Update, which writes nothing unless its comparisons hold.
	update bool
}

// ensureTicket returns the call's ticket, creating it if necessary.
func (a *call) ensureTicket() *ticket {
	if t := a.ticket.Load(); t != nil {
		return t
	}
	a.ticket.CompareAndSwap(nil, &ticket{session: a.session, seq: a.seq, kind: a.kind, key: a.key, keys: a.keys})
	return a.ticket.Load()
}

// record stores the outcome of a canceled call, if it is known.
func (t *ticket) record(a *call) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.known:
	case t.kind == txnCall && a.err != nil && a.err.Code == "precondition_failed":
		// This is the probe's cached result, so the write arrived after the probe. It cannot be the write's
		// own, because a failed insert has the code key_exists.
		t.known = true
	case a.result != nil:
		t.known, t.result, t.timeline = true, a.result, a.timeline
	case a.err != nil && a.err.Outcome == NotApplied:
		t.known, t.err = true, a.err
	case a.err == nil && !a.unknown:
		t.known = true
	}
}

func (t *ticket) setOps(ops []Op) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ops = ops
}

func (t *ticket) markAsUpdate() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.update = true
}

// recordIn notifies the client's caches of the write, if it is now known to be applied.
func (t *ticket) recordIn(l *caches) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !t.known || t.result == nil:
	case t.kind == putCall, t.kind == deleteCall, t.kind == addCall, t.kind == patchCall, t.kind == touchCall:
		l.wroteKey(t.key, t.timeline, t.result.Revision)
	case t.kind == deleteRangeCall:
		l.wroteKeys(t.keys, t.timeline, t.result.Revision)
	case t.kind == txnCall:
		l.wroteOps(t.ops, t.timeline, t.result.Revision)
	default:
		l.wroteKeys(All(), t.timeline, t.result.Revision)
	}
}

func (t *ticket) isKnown() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.known
}

// giveUp records that the seq is no longer held, so the write cannot be resolved.
func (t *ticket) giveUp() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lost = true
}

// Resolution is the final outcome of a write.
type Resolution struct {
	// Applied reports whether the write was applied. If it is false, the write never will be. An Update
	// whose commit conflicted was not applied, and has ErrConflict in Err.
	Applied bool
	// If the write was applied, the corresponding field is set: Put, Delete (also for DeleteRange),
	// Add (also for Increment), Touch, Patch, Enqueue, Txn, or Lease (for LeaseGrant and LeaseRevoke).
	OpResult
	Txn   *TxnResult
	Lease *Lease
	// Err is the error with which the cluster rejected the write, such as ErrConflict. It is nil if
	// the write was applied or never arrived.
	Err error

	received *trivetpb.ReceiveResult
}

// Resolve determines the outcome of a write that failed with [ErrUnknown]. The argument must be or
// wrap the write's error. The result is final: a write reported as not applied will never be
// applied. Resolve retries until ctx is done and may be called again.
//
// Outcomes are retained for 10 minutes, for up to 1,024 writes at a time, and only while the
// write's session exists. A session expires after a minute without contact with the cluster, or
// when both it and a later session have accumulated 16 MiB of unacknowledged results. From then on,
// the error matches ErrUnknown and [ErrSessionExpired]. After Close, it matches ErrUnknown and
// either ErrClosed or ErrSessionExpired. Resolve also returns ErrUnknown if the write never arrived
// and its session has no room for another result.
//
// Resolve returns [ErrBadRequest], which implies nothing about the outcome, if err is not from a
// write in one of this client's sessions. Lock requests and writes with an idempotency key do not
// use sessions; retry the latter with the same key instead.
func (c *Client) Resolve(ctx context.Context, err error) (Resolution, error) {
	var failed *Error
	if !errors.As(err, &failed) || failed.ticket == nil || failed.ticket.session.client != c {
		return Resolution{}, refusal("resolve", trivetpb.Code_BAD_REQUEST,
			"cannot resolve an error that is not from a write in this client's sessions; if the write has an idempotency key, retry it with the same key")
	}
	t := failed.ticket
	defer t.recordIn(&c.caches)
	op := "resolve " + (&call{kind: t.kind, key: t.key, keys: t.keys}).name()
	if res, e := t.resolution(op, failed.Node); e != nil || res != nil {
		return res.orZero(), e.orNil()
	}
	result, tl, node, e := c.probe(ctx, op, t)
	if e != nil {
		if res, unknown := t.resolution(op, failed.Node); unknown == nil && res != nil {
			return *res, nil // the write's own response arrived meanwhile
		}
		return Resolution{}, e
	}
	t.setOutcome(op, node, tl, result)
	t.session.release(t)
	res, e := t.resolution(op, node)
	return res.orZero(), e.orNil()
}

func (r *Resolution) orZero() Resolution {
	if r == nil {
		return Resolution{}
	}
	return *r
}

// orNil converts e to an error, avoiding a non-nil interface that holds a nil pointer.
func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}

// resolution returns the write's outcome if it is known, an error if the outcome can no longer be determined,
// or nil, nil if a probe is needed.
func (t *ticket) resolution(op, node string) (*Resolution, *Error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.update && t.result != nil && !t.result.GetTxn().GetSucceeded():
		return &Resolution{Err: refusal(op, trivetpb.Code_PRECONDITION_FAILED, "the update conflicted with a concurrent write, and wrote nothing")}, nil
	case t.known && t.result != nil:
		return resolutionOf(t.kind, t.result), nil
	case t.known:
		return &Resolution{Err: t.err.orNil()}, nil
	case t.lost:
		return nil, &Error{
			op: op, Code: "session_expired", Node: node,
			Detail: "the outcome of the write is no longer retained",
		}
	}
	return nil, nil
}

// setOutcome records the result that the probe returned.
func (t *ticket) setOutcome(op, node string, tl *timeline, result *trivetpb.Result) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.known {
		return
	}
	t.known = true
	switch p := result.Problem; {
	case t.isProbeResult(result):
	case p != nil:
		t.err = (&request{op: op, write: true}).errorOfProblem(p, node)
	default:
		t.result, t.timeline = result, tl
	}
}

// Probing
//
// A session returns the cached result for a duplicate seq, without comparing commands. To resolve a write, the
// client therefore sends a no-op command, the probe, with the write's seq. If the write was applied, the probe
// gets the write's result. Otherwise the probe consumes the seq, and a late write is treated as a duplicate and
// never applied. Either outcome is final. The seq must stay unacknowledged until then (session.hold), or the
// cluster would discard the result.
//
// The probe's own result must be distinguishable from the write's, even when it is replayed. So a transaction
// is probed with a delete whose precondition fails, which unlike a failed insert names no operation. Any other
// write is probed with a transaction. The probe must be a write, because reads bypass deduplication. It targets
// the write's own keys, for which the caller has permission.

// neverRevision is the upper limit on revisions. No key reaches it, so a precondition on it always fails.
const neverRevision = maxNumber

func (t *ticket) probe() *trivetpb.Op {
	if t.kind == txnCall {
		key := t.key
		if key == "" {
			key = "\x00"
		}
		return &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{
			Key:          []byte(key),
			Precondition: &trivetpb.Precondition{Kind: trivetpb.Precondition_MOD_REVISION, ModRevision: neverRevision},
		}}}
	}
	key := []byte(t.key)
	if t.kind == otherCall {
		key = []byte{0}
	}
	deletion := &trivetpb.DeleteOp{Key: key}
	if t.kind == deleteRangeCall {
		deletion = &trivetpb.DeleteOp{Range: t.keys.proto()}
		if key = deletion.Range.Start; len(key) == 0 {
			key = []byte{0}
		}
	}
	return &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{
		// The comparisons contradict each other, so the delete never runs.
		If: []*trivetpb.Compare{
			{Key: key, Target: trivetpb.Compare_VERSION, Relation: trivetpb.Compare_EQUAL},
			{Key: key, Target: trivetpb.Compare_VERSION, Relation: trivetpb.Compare_NOT_EQUAL},
		},
		Then: []*trivetpb.Op{{Op: &trivetpb.Op_Delete{Delete: deletion}}},
	}}}
}

// isProbeResult reports whether the result is the probe's own.
func (t *ticket) isProbeResult(result *trivetpb.Result) bool {
	if t.kind == txnCall {
		return result.GetProblem().GetCode() == trivetpb.Code_PRECONDITION_FAILED && !failedInsert(result.Problem)
	}
	return result.GetTxn() != nil
}

// probe sends the probe, with retries, until the session returns a result for its seq.
func (c *Client) probe(ctx context.Context, op string, t *ticket) (result *trivetpb.Result, tl *timeline, from string, e *Error) {
	req := &trivetpb.BatchRequest{
		Session: t.session.id, Ack: t.session.ack(),
		Ops: []*trivetpb.BatchOp{{Op: t.probe(), Seq: t.seq}},
	}
	if req.Ack >= t.seq { // the session has just stopped holding the seq
		req.Ack = 0
	}
	body, err := req.MarshalVT()
	if err != nil {
		panic(err) // cannot happen with a complete message
	}
	r := &request{
		op: op, method: http.MethodPost, path: batchPath, contentType: protobufType, body: body, write: true, identified: true,
		kept: &t.session.credential,
	}
	var refused *Error
	r.decode = func(a *response) error {
		refused = nil
		var resp trivetpb.BatchResponse
		if a.mediaType != protobufType || resp.UnmarshalVT(a.body) != nil || len(resp.Results) != 1 {
			return errors.New("expected a batch response with one result")
		}
		from = a.header.Get("Trivet-Node")
		result = resp.Results[0]
		a.timeline.noteRevision(max(resp.Revision, result.Revision))
		if p := result.Problem; p != nil && !result.Replayed && !t.isProbeResult(result) {
			refused = r.errorOfProblem(p, from) // the probe itself was rejected
			c.allowRetryWithNewToken(r, refused)
			// The write's outcome is still unknown.
			refused.Outcome = Unknown
		}
		return nil
	}
	ask := *r
	ask.attemptFunc = func(ctx context.Context, n *node, timeout time.Duration) *Error {
		began := time.Now()
		if e := c.exchange(ctx, n, r, min(timeLeft(ctx), timeout)); e != nil {
			e.Outcome = Unknown
			return e
		}
		if refused == nil {
			t.session.noteContact(began)
		} else if refused.Code == "session_expired" {
			t.session.expire()
		}
		return refused
	}
	if err := c.do(ctx, &ask); err != nil {
		e = err.(*Error)
		e.Outcome = Unknown
		return nil, nil, "", e
	}
	return result, r.timeline, from, nil
}

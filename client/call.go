package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"trivet/trivetpb"
)

// call is one operation on its way through a batcher. From submit until it ends, two goroutines use
// it: its caller, which waits and may cancel it, and its sender, which has it in a batch. state
// alone decides which of them may do what.
type call struct {
	client *Client
	kind   callKind
	// write says that it may change something.
	write bool
	// endsJob is set for a transaction that acknowledges a job.
	endsJob bool
	// key or keys is what the call is about.
	key  string
	keys KeyRange
	// wire is the encoded BatchOp, without the seq.
	wire []byte
	// deadline is the context's. If that has none, it is Config.Timeout after the call began,
	// noDeadline is set, and sweepTimeouts ends the call.
	deadline   time.Time
	noDeadline bool
	began      time.Duration // by Client.now
	// values is the caller's context if there is a Config.Transport to read it.
	values context.Context
	// traceparent is from Config.Traceparent.
	traceparent string

	state atomic.Uint32
	// unsending is held to change state from sent back to notSent, and while cancel makes the ticket
	// of a call that is sent. So that ticket has the seq that the call was sent with.
	unsending sync.Mutex
	// ready gets a value when result, err or cancelErr is set.
	ready chan struct{}

	// session and seq identify a write. They do not change while state is sent.
	session *session
	seq     uint64
	// unknown and maybeSent belong to the sender. unknown: an attempt may have been applied, or may
	// yet be. maybeSent: some byte may have been sent, and no refusal has freed it of its seq (noteRefused).
	unknown, maybeSent bool
	// noRoomAt belongs to the sender too. It is one more than the session's ack when there was last no room for the answer; 0 for never.
	noRoomAt uint64
	// past sums up the attempts so far, for the error of a canceled call.
	past atomic.Pointer[attemptLog]
	// ticket lets Resolve find out what became of a canceled write.
	ticket atomic.Pointer[ticket]

	// result and err belong to the sender until state is ended. cancelErr is set instead if another
	// goroutine than the caller's canceled the call, such as sweepTimeouts.
	result *trivetpb.Result
	page   *listPage // of a listCall
	// keysOnly goes with listCall.
	keysOnly  bool
	node      string
	timeline  *timeline // of result
	err       *Error
	cancelErr *Error

	// Memory for what most results are decoded into, so that a call allocates none of it.
	messages struct {
		result   trivetpb.Result
		oneofGet trivetpb.Result_Get
		oneofPut trivetpb.Result_Put
		get      trivetpb.GetResult
		put      trivetpb.PutResult
		item     trivetpb.Item
	}
}

type callKind uint8

const (
	getCall callKind = iota
	putCall
	deleteCall
	deleteRangeCall
	addCall
	countCall
	listCall
	txnCall
	touchCall
	patchCall
	// The key of a queue call is the queue's prefix.
	enqueueCall
	jobCall
	receiveCall
	// otherCall is a write that is not an operation on keys, such as granting a lease; key is its
	// name.
	otherCall
)

// The states of a call.
const (
	// notSent: no byte was sent that may be applied. The caller can withdraw the call, the sender
	// can send it.
	notSent uint32 = iota
	// sent: it may have been applied, or may yet be.
	sent
	// withdrawn: canceled, and it will not be sent (again). It certainly was not applied.
	withdrawn
	// abandoned: canceled after it was sent.
	abandoned
	// ended: result or err is set.
	ended
)

// newCall returns a call that belongs to the caller until it is submitted. Each client has a pool
// of its own, because in a synctest a channel must not be used outside its bubble.
func (c *Client) newCall(kind callKind, write bool) *call {
	a, _ := c.calls.Get().(*call)
	if a == nil {
		a = &call{client: c, ready: make(chan struct{}, 1)}
	}
	a.kind, a.write, a.endsJob = kind, write, false
	return a
}

// maxPooledWire is the largest buffer that a pooled call keeps.
const maxPooledWire = 16 << 10

// free returns a call to the pool. It must have ended, and nobody else may have a pointer to it.
func (a *call) free() {
	if a.state.Load() != ended {
		return // its sender may still use it
	}
	wire := a.wire[:0]
	if cap(wire) > maxPooledWire {
		wire = nil
	}
	a.key, a.keys, a.wire = "", KeyRange{}, wire
	a.deadline, a.noDeadline, a.values, a.traceparent = time.Time{}, false, nil, ""
	a.session, a.seq, a.unknown, a.maybeSent, a.noRoomAt = nil, 0, false, false, 0
	if a.past.Load() != nil {
		a.past.Store(nil)
	}
	if a.ticket.Load() != nil {
		a.ticket.Store(nil)
	}
	a.result, a.node, a.timeline, a.err = nil, "", nil, nil
	a.page, a.keysOnly = nil, false
	a.messages.result.Result, a.messages.result.Problem = nil, nil
	if a.kind == getCall {
		a.messages.item.Key, a.messages.item.Value = nil, nil // they belong to the caller
	}
	a.state.Store(notSent)
	a.client.calls.Put(a)
}

// name describes the call for errors: `put "carts/7"`.
func (a *call) name() string {
	switch a.kind {
	case getCall:
		return "get " + shown(a.key)
	case putCall:
		return "put " + shown(a.key)
	case deleteCall:
		return "delete " + shown(a.key)
	case deleteRangeCall:
		return "delete " + a.keys.String()
	case addCall:
		return "add to " + shown(a.key)
	case touchCall:
		return "touch " + shown(a.key)
	case patchCall:
		return "patch " + shown(a.key)
	case enqueueCall, jobCall, receiveCall:
		return "write to " + shown(a.key)
	case countCall:
		return "count " + a.keys.String()
	case listCall:
		return "list " + a.keys.String()
	case otherCall:
		return a.key
	}
	return "txn"
}

// wait waits until the call or ctx has ended. It returns nil if there is a result.
func (a *call) wait(ctx context.Context) *Error {
	if done := ctx.Done(); done == nil {
		<-a.ready
	} else {
		select {
		case <-a.ready:
		case <-done:
			if e := a.cancel(context.Cause(ctx)); e != nil {
				return e
			}
			<-a.ready // it has just ended, or another goroutine canceled it
		}
	}
	if a.state.Load() != ended {
		return a.cancelErr
	}
	return a.err
}

// cancel ends the call for its caller, and returns the caller's error. It returns nil if the call
// has ended or was already canceled.
func (a *call) cancel(cause error) *Error {
	a.unsending.Lock()
	defer a.unsending.Unlock()
	for {
		switch a.state.Load() {
		case notSent:
			if a.state.CompareAndSwap(notSent, withdrawn) {
				return a.cancelError(cause, NotApplied)
			}
		case sent:
			// Set the ticket first: a goroutine that sees that the call is abandoned reads it.
			if a.session != nil {
				a.ensureTicket()
			}
			if a.state.CompareAndSwap(sent, abandoned) {
				if !a.write {
					return a.cancelError(cause, NotApplied)
				}
				return a.cancelError(cause, Unknown)
			}
		default:
			return nil
		}
	}
}

// cancelError is the error of a canceled call.
func (a *call) cancelError(cause error, outcome Outcome) *Error {
	past := attemptLog{}
	if p := a.past.Load(); p != nil {
		past = *p
	}
	past.unknown = outcome == Unknown
	r := &request{op: a.name(), write: a.write}
	e := r.contextError(cause, &past).(*Error)
	if outcome == Unknown {
		e.ticket = a.ticket.Load()
	}
	return e
}

// end ends the call with the result or error that is set in it, and wakes its caller. It returns
// false if the call was canceled. Once it has returned true, the call belongs to its caller.
func (a *call) end() bool {
	for {
		s := a.state.Load()
		if s != notSent && s != sent {
			return false
		}
		if a.state.CompareAndSwap(s, ended) {
			a.ready <- struct{}{}
			return true
		}
	}
}

// canceled reports whether the caller no longer waits.
func (a *call) canceled() bool {
	s := a.state.Load()
	return s == withdrawn || s == abandoned
}

// failed records an attempt that failed with e. If the call was certainly not applied, it can be
// withdrawn again.
func (a *call) failed(e *Error) {
	past := attemptLog{attempts: 1, last: e}
	if p := a.past.Load(); p != nil {
		past.attempts += p.attempts
		past.last = moreTelling(p.last, e)
	}
	a.past.Store(&past)
	if a.write && e.Outcome == Unknown {
		a.unknown = true
	}
	a.noteRefused(e)
	if !a.unknown {
		a.unsend()
	}
}

// unsend lets the caller withdraw a call again, which no attempt can have applied.
func (a *call) unsend() {
	a.unsending.Lock()
	defer a.unsending.Unlock()
	a.state.CompareAndSwap(sent, notSent)
}

// noteRefused lets a write get a new seq after a refusal that its session may be the cause of, unless
// an earlier attempt may have been applied. Either the session is full, or the token was refused: the
// cluster may remember that as the answer to the write's seq, and the seq's session may belong to
// another name than the next token.
func (a *call) noteRefused(e *Error) {
	if e == nil {
		return
	}
	full := a.session != nil && e.noRoomForAnswer() && a.session.noteNoRoom(a)
	if (full || e.Code == codeUnauthenticated) && !a.unknown {
		a.maybeSent = false
	}
}

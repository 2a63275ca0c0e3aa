package client

import (
	"context"
	"errors"
	"runtime/debug"
	"strings"
	"time"
)

// CallInfo describes a finished call for Config.OnCall.
type CallInfo struct {
	// Op names the operation. It never contains a key, so it can be a metric label. A batched call is
	// get, put, delete, delete_range, add, count, list, query, txn, touch, patch, enqueue, job or receive.
	// Any other call, except a query, has its method and route, such as "POST /v1/locks".
	Op string
	// Index is the name of the index that the call queries or manages, if any.
	Index string
	// Description is the call as errors name it, such as `put "carts/7"`.
	Description string
	Start       time.Time
	Duration    time.Duration
	// FailedAttempts is the number of attempts that failed. A last attempt whose error cannot be retried is
	// counted only if the call was batched and the whole request failed.
	FailedAttempts int
	// Queued is the number of calls that were waiting in the same batch queue when this one arrived. It is 0
	// for an unbatched call.
	Queued int
	// Examined is the number of documents that the member read for a request with conditions (see [Where]). If it is
	// much greater than the number of results, an index would help.
	Examined uint64
	// Err is the call's error, or nil if it succeeded. A batched Get that finds no key counts as a success.
	Err error
}

var opNames = [...]string{
	getCall: "get", putCall: "put", deleteCall: "delete", deleteRangeCall: "delete_range", addCall: "add", countCall: "count",
	listCall: "list", queryCall: "query", txnCall: "txn", touchCall: "touch", patchCall: "patch", enqueueCall: "enqueue", jobCall: "job",
	receiveCall: "receive", otherCall: "other",
}

// doObserved is batcher.do, and also reports the call to Config.OnCall.
func (br *batcher) doObserved(ctx context.Context, a *call) *Error {
	info := CallInfo{Op: opNames[a.kind], Description: a.name(), Start: time.Now()}
	if a.kind == queryCall {
		info.Index = a.key
	}
	br.mu.Lock()
	info.Queued = br.waiting
	br.mu.Unlock()
	e := br.queueAndWait(ctx, a)
	info.Duration = time.Since(info.Start)
	if past := a.past.Load(); past != nil {
		info.FailedAttempts = past.attempts
	}
	if e != nil {
		info.Err = e
	} else if a.page != nil {
		info.Examined = a.page.examined
	}
	br.c.onCall(ctx, info)
	return e
}

// observe reports an unbatched call to Config.OnCall.
func (c *Client) observe(ctx context.Context, r *request, start time.Time, err error) {
	if errors.Is(err, errContinued) { // the Lock call continues with another request
		return
	}
	route := strings.SplitN(r.path, "/", 4)
	info := CallInfo{
		Op: r.method + " " + strings.Join(route[:min(len(route), 3)], "/"), Description: r.op,
		Start: start, Duration: time.Since(start), FailedAttempts: r.failedAttempts, Examined: r.examined, Err: err,
	}
	if rest, ok := strings.CutPrefix(r.path, "/v1/indexes/"); ok {
		var action string
		if info.Index, action, _ = strings.Cut(rest, "/"); action == "query" {
			info.Op = opNames[queryCall]
		}
	}
	c.onCall(ctx, info)
}

func (c *Client) onCall(ctx context.Context, info CallInfo) {
	defer c.recoverHook("OnCall")
	c.cfg.OnCall(ctx, info)
}

// recoverHook logs the panic of a hook. Hooks also run in the client's own goroutines, such as those of a worker,
// where the application could not recover from it. It must be deferred.
func (c *Client) recoverHook(name string) {
	if p := recover(); p != nil {
		c.loggerOrDefault().Error("trivet: a hook panicked", "hook", name, "panic", p, "stack", string(debug.Stack()))
	}
}

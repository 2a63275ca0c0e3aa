package httpapi

import (
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"trivet/httpapi/internal/request"
	"trivet/internal/access"
	"trivet/internal/trivetpb"
)

// The record of a slow request says who sent it and what it did. It omits keys and values, which readers of the log may
// not be allowed to see.

// slowAfter reports whether the request is slow once it has taken that long.
func (c *call) slowAfter(took time.Duration) bool {
	limit := c.srv.cfg.SlowRequest
	return limit > 0 && took >= limit && !isLongRunning(c.resource, c.r.Method, &c.query)
}

// logSlow logs a slow request that has ended, unless the log's rate limit is exceeded.
func (c *call) logSlow(t trace.SpanContext) {
	left, ok := c.srv.slowLog.allow(c.start.Add(c.took))
	if !ok {
		return
	}
	attrs := []any{"method", c.r.Method, "route", c.route(), "status", int(c.status), "took", c.took.Round(time.Millisecond), "bytes_in", c.bytesIn, "bytes_out", c.bytesOut}
	if c.caller != nil {
		attrs = append(attrs, "token", access.FormatID(c.caller.Id), "name", c.caller.Name)
	}
	work := &c.asLong().work
	if c.resource != nil && len(work.queues) == 0 {
		work.indexes.add(c.pathVariable("{index}"))
		work.queues.add(c.pathVariable("{queue}"))
	}
	attrs = work.queues.appendTo(work.indexes.appendTo(work.kinds.appendTo(attrs, "ops"), "index"), "queue")
	if work.examined > 0 {
		attrs = append(attrs, "examined", work.examined)
	}
	if t.IsValid() {
		attrs = append(attrs, "trace", t.TraceID().String())
	}
	if left > 0 {
		attrs = append(attrs, slog.Uint64("not_logged", left))
	}
	c.srv.cfg.Logger.Warn("slow request", attrs...)
}

// summarizeIfSlow describes the operations that the request has executed, before their memory is reused.
func (c *call) summarizeIfSlow(ops ...*trivetpb.BatchOp) {
	if !c.slowAfter(time.Since(c.start)) {
		return
	}
	work := &c.asLong().work
	for _, op := range ops {
		if work.addOp(op.Op); op.Query != nil {
			work.kinds.add("query")
			work.indexes.add(op.Query.Index)
		}
	}
}

// workSummary counts the operations of a request by their kind, their index and their queue.
type workSummary struct {
	kinds, indexes, queues nameCounts
	// examined counts the documents that were read for queries and listings with conditions.
	examined uint64
}

func (c *call) noteExamined(documents uint64) { c.asLong().work.examined += documents }

// addOp counts an operation, which may be nil. A transaction counts with its checks and both of its branches.
func (w *workSummary) addOp(op *trivetpb.Op) {
	if op.GetOp() == nil {
		return
	}
	message := op.ProtoReflect()
	w.kinds.add(string(message.WhichOneof(message.Descriptor().Oneofs().Get(0)).Name()))
	for _, queue := range [][]byte{op.GetEnqueue().GetQueue(), op.GetJob().GetQueue(), op.GetReceive().GetQueue()} {
		w.queues.add(string(queue))
	}
	for _, condition := range op.GetTxn().GetIf() {
		if condition.GetUnchanged() != nil {
			w.kinds.add("check")
			w.indexes.add(condition.Unchanged.GetEntries().GetIndex())
		}
	}
	for _, inner := range slices.Concat(op.GetTxn().GetThen(), op.GetTxn().GetElse()) {
		w.addOp(inner)
	}
}

// Names come from the request, and may be invalid, so a record has only the first bytes of the most frequent ones.
const (
	maxLoggedNames     = 16
	maxLoggedNameBytes = 128
)

type nameCounts map[string]int

// add counts a name, unless it is empty.
func (n *nameCounts) add(name string) {
	if name == "" {
		return
	}
	if *n == nil {
		*n = nameCounts{}
	}
	(*n)[strings.Clone(name[:min(len(name), maxLoggedNameBytes)])]++
}

// appendTo appends an attribute such as "get:12 put", unless there are no names.
func (n nameCounts) appendTo(attrs []any, key string) []any {
	if len(n) == 0 {
		return attrs
	}
	names := slices.Sorted(maps.Keys(n))
	slices.SortStableFunc(names, func(a, b string) int { return n[b] - n[a] })
	if len(names) > maxLoggedNames {
		names = append(names[:maxLoggedNames], "…")
	}
	for i, name := range names {
		if n[name] > 1 {
			names[i] = fmt.Sprintf("%s:%d", name, n[name])
		}
	}
	return append(attrs, key, strings.Join(names, " "))
}

// isLongRunning reports whether the caller decides how long the request takes.
func isLongRunning(rs *resource, method string, q *request.Query) bool {
	if rs == nil {
		return false
	}
	switch rs.path {
	case "/v1/locks/{name}", "/v1/pools/{pool}/instances/{id}/drain":
		return method == http.MethodPost // a POST may wait for the lock or the drain
	case "/v1/snapshot":
		return true
	}
	return rs.watch || rs.clientSetsDuration || q.Has("wait_revision")
}

// slowLogPause is the minimum interval between slow request log lines, so that an overload does not flood the
// log.
const slowLogPause = 100 * time.Millisecond

// slowLog rate-limits the slow request log.
type slowLog struct {
	last atomic.Int64 // time of the last line, in Unix nanoseconds
	left atomic.Uint64
}

// allow reports whether a line may be logged now, and how many were suppressed since the last one.
func (l *slowLog) allow(now time.Time) (left uint64, ok bool) {
	last := l.last.Load()
	if now.UnixNano()-last < int64(slowLogPause) || !l.last.CompareAndSwap(last, now.UnixNano()) {
		l.left.Add(1)
		return 0, false
	}
	return l.left.Swap(0), true
}

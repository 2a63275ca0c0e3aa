package httpapi

import (
	"encoding/base64"
	"iter"
	"net/http"

	"trivet/httpapi/internal/nodemetrics"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/access"
	"trivet/store"
	"trivet/trivetpb"
)

// queueWrite returns the handler for a kind of queue operation.
func queueWrite(kind string) handler {
	return func(c *call) *trivetpb.Problem {
		op, p := decodeQueueOp(kind, c.pathVariable("{queue}"), c.pathVariable("{id}"), c.srv.cfg.MaxDocumentBytes, c.readJSON)
		if p != nil {
			return p
		}
		return c.checkAndWriteOp(op)
	}
}

// queueSetting returns the handler that pauses or resumes a queue, or sets its retention.
func queueSetting(action trivetpb.JobOp_Action) handler {
	return func(c *call) *trivetpb.Problem {
		op, p := decodeQueueSetting(action, c.pathVariable("{queue}"), c.readJSON)
		if p != nil {
			return p
		}
		return c.checkAndWriteOp(op)
	}
}

// getQueue serves GET /v1/queues/{queue}. An unused queue is empty, not missing.
func (s *Server) getQueue(c *call) *trivetpb.Problem {
	name, p := c.awaitQueue()
	if p != nil {
		return p
	}
	var info store.QueueInfo
	info, c.revision = s.node.Store().Queue(name)
	if p := c.mayReadQueue(name); p != nil {
		return p
	}
	c.answer(http.StatusOK, jsonType, encodeQueue(c.revision, info))
	return nil
}

// listQueues serves GET /v1/queues: one page of the queues that have jobs or settings and that the caller may read,
// by name. The cursor names only such queues, so it reveals no others.
func (s *Server) listQueues(c *call) *trivetpb.Problem {
	limit, p := c.query.listLimit()
	if p != nil {
		return p
	}
	after, p := c.query.afterName()
	if p != nil {
		return p
	}
	if p := c.awaitQueues(); p != nil {
		return p
	}
	var page []store.QueueInfo
	more := false
	for info := range queuesAfter(s.node.Store(), after) {
		if p := c.mayReadQueue(info.Name); p.GetCode() == trivetpb.Code_PERMISSION_DENIED {
			continue
		} else if p != nil {
			return p
		}
		if more = len(page) == limit; more {
			break
		}
		page = append(page, info)
	}
	doc := c.newDocument(jsonType)
	doc.writeQueues(c.revision, page, more)
	doc.end()
	return nil
}

// appendNext appends a position as the field next.
func appendNext(b, position []byte) []byte {
	return append(base64.RawURLEncoding.AppendEncode(append(b, `,"next":"`...), position), '"')
}

// queuesAfter yields the queues whose names follow after. It reads them in small groups, so that it
// does not delay writes.
func queuesAfter(data *store.Store, after string) iter.Seq[store.QueueInfo] {
	const group = 256
	return func(yield func(store.QueueInfo) bool) {
		for after, more := after, true; more; {
			var infos []store.QueueInfo
			infos, more = data.Queues(after, group)
			for _, info := range infos {
				if after = info.Name; !yield(info) {
					return
				}
			}
		}
	}
}

// awaitQueues waits until the queue statistics are as fresh as requested. Lower feature levels do not
// maintain them.
func (c *call) awaitQueues() *trivetpb.Problem {
	if p := c.srv.gate.AwaitLevel(c.begin(), store.LevelData, "queues"); p != nil {
		return p
	}
	return c.awaitFreshness()
}

// awaitQueue is awaitQueues for a read of the queue that the path names.
func (c *call) awaitQueue() (name string, _ *trivetpb.Problem) {
	name = c.pathVariable("{queue}")
	if p := store.CheckQueueName([]byte(name)); p != nil {
		return "", p
	}
	if p := c.mayReadQueue(name); p != nil {
		return "", p
	}
	return name, c.awaitQueues()
}

func (c *call) mayReadQueue(name string) *trivetpb.Problem {
	return c.may(func(t *access.Token) *trivetpb.Problem { return t.Queue([]byte(name), access.Read) })
}

func appendQueueCounts(b []byte, info store.QueueInfo) []byte {
	b = appendNumber(b, `,"ready":`, info.Ready)
	b = appendNumber(b, `,"in_flight":`, info.InFlight)
	b = appendNumber(b, `,"delayed":`, info.Delayed)
	b = appendNumber(b, `,"dead":`, info.Dead)
	if info.Blocked > 0 {
		b = appendNumber(b, `,"blocked":`, info.Blocked)
	}
	if age := nodemetrics.AgeSeconds(info.ReadySinceMS); age > 0 {
		b = appendNumber(b, `,"oldest_ready_seconds":`, age)
	}
	if age := nodemetrics.AgeSeconds(info.BlockedSinceMS); age > 0 {
		b = appendLabel(appendNumber(b, `,"oldest_blocked_seconds":`, age), "oldest_blocked_group", []byte(info.BlockedGroup))
	}
	if info.Paused {
		b = append(b, `,"paused":true`...)
	}
	if info.RetentionMS > 0 {
		b = appendDuration(b, `,"dead_retention":`, info.RetentionMS)
	}
	return b
}

// encodeQueue encodes the statistics of a queue.
func encodeQueue(revision uint64, info store.QueueInfo) []byte {
	b := appendQueueCounts(appendNumber(nil, `{"revision":`, revision), info)
	return append(b, '}', '\n')
}

// writeQueues writes a page of queues.
func (w *writer) writeQueues(revision uint64, page []store.QueueInfo, more bool) {
	w.buf.b = append(appendNumber(w.buf.b, `{"revision":`, revision), `,"queues":`...)
	w.appendArray(len(page), func(b []byte, i int) []byte {
		b = strictjson.AppendBytes(append(b, '{'), "name", page[i].Name)
		return append(appendQueueCounts(b, page[i]), '}')
	})
	if more {
		w.buf.b = appendNext(w.buf.b, []byte(page[len(page)-1].Name))
	}
	w.buf.b = append(w.buf.b, '}', '\n')
}

package httpapi

import (
	"iter"
	"net/http"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// queueWrite returns the handler for a kind of queue operation.
func queueWrite(kind string) handler {
	return func(c *call) *trivetpb.Problem {
		op, p := request.QueueOp(kind, c.pathVariable("{queue}"), c.pathVariable("{id}"), c.srv.cfg.MaxDocumentBytes, c.readJSON)
		if p != nil {
			return p
		}
		return c.checkAndWriteOp(op)
	}
}

// queueSetting returns the handler that pauses or resumes a queue, or sets its retention.
func queueSetting(action trivetpb.JobOp_Action) handler {
	return func(c *call) *trivetpb.Problem {
		op, p := request.QueueSetting(action, c.pathVariable("{queue}"), c.readJSON)
		if p != nil {
			return p
		}
		return c.checkAndWriteOp(op)
	}
}

// getQueue serves GET /v1/queues/{queue}. An unused queue is empty, not missing.
func (s *Server) getQueue(c *call) *trivetpb.Problem {
	name, p := awaitQueue(c)
	if p != nil {
		return p
	}
	var info store.QueueInfo
	info, c.revision = s.node.Store().Queue(name)
	if p := mayReadQueue(c, name); p != nil {
		return p
	}
	c.respondJSON(http.StatusOK, encode.Queue(c.revision, info))
	return nil
}

// listQueues serves GET /v1/queues: one page of the queues that have jobs or settings and that the caller may
// read, ordered by name. The cursor names only such queues, so it reveals no others.
func (s *Server) listQueues(c *call) *trivetpb.Problem {
	limit, p := c.query.ListLimit()
	if p != nil {
		return p
	}
	after, p := c.query.AfterName()
	if p != nil {
		return p
	}
	if p := awaitQueues(c); p != nil {
		return p
	}
	var page []store.QueueInfo
	more := false
	for info := range queuesAfter(s.node.Store(), after) {
		if p := mayReadQueue(c, info.Name); p.GetCode() == trivetpb.Code_PERMISSION_DENIED {
			continue
		} else if p != nil {
			return p
		}
		if more = len(page) == limit; more {
			break
		}
		page = append(page, info)
	}
	doc := c.newDocument(media.JSON)
	doc.Queues(c.revision, page, more)
	doc.end()
	return nil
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

// awaitQueues waits until the queue statistics are as fresh as requested. A state below store.MinLevel
// may not maintain them.
func awaitQueues(c *call) *trivetpb.Problem {
	if p := c.srv.gate.AwaitLevel(c.begin(), store.MinLevel, "reading queues"); p != nil {
		return p
	}
	return c.awaitFreshness()
}

// awaitQueue is awaitQueues for a read of the queue that the path names.
func awaitQueue(c *call) (name string, _ *trivetpb.Problem) {
	name = c.pathVariable("{queue}")
	if p := store.CheckQueueName([]byte(name)); p != nil {
		return "", p
	}
	if p := mayReadQueue(c, name); p != nil {
		return "", p
	}
	return name, awaitQueues(c)
}

func mayReadQueue(c *call, name string) *trivetpb.Problem {
	return c.may(func(t *access.Token) *trivetpb.Problem { return t.Queue([]byte(name), access.Read) })
}

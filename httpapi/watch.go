package httpapi

import (
	"net/http"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/gate"
	"trivet/raftnode"
	"trivet/store"
	"trivet/trivetpb"
)

// watchQuery holds the parameters of GET /v1/watch.
type watchQuery struct {
	keys *trivetpb.KeyRange
	// from is the first revision to send, 0 for the one after the current revision.
	from uint64
	// oldest is set if the changes begin with the oldest revision that is retained.
	oldest bool
	// initial is set if the current items are sent before the changes.
	initial bool
	// once is set if the answer ends with the synced frame.
	once bool
	// prev is set if events include the previous item.
	prev bool
}

// parseWatch parses the query and headers of GET /v1/watch.
func parseWatch(q *query, h http.Header) (wq watchQuery, p *trivetpb.Problem) {
	if wq.keys, p = parseWatched(q); p != nil {
		return
	}
	if wq.from, _, p = q.uint("from_revision", 1, maxNumber); p != nil {
		return
	}
	if wq.oldest, p = q.bool("oldest"); p != nil {
		return
	}
	if wq.initial, p = q.bool("initial"); p != nil {
		return
	}
	if wq.oldest && (wq.initial || wq.from != 0) {
		return wq, badRequest("oldest cannot be used with from_revision or initial")
	}
	if wq.initial && wq.from != 0 {
		return wq, badRequest("from_revision cannot be used with initial, whose changes follow the items")
	}
	if q.has("follow") {
		follow, p := q.bool("follow")
		if p != nil {
			return wq, p
		}
		wq.once = !follow
	}
	if wq.prev, p = q.bool("prev"); p != nil {
		return
	}
	// Last-Event-ID overrides the query: when a browser's EventSource reconnects, it sends the same
	// URL again, and in this header how far it got.
	if last := h.Get("Last-Event-ID"); last != "" {
		n, ok := parseDigits(last)
		if !ok || n >= maxNumber {
			return wq, badRequest("Last-Event-ID %s is not a revision", strictjson.Shown(last))
		}
		wq.from, wq.oldest, wq.initial = n+1, false, false
	}
	return wq, nil
}

// parseWatched parses which keys to watch: a single key, or a range.
func parseWatched(q *query) (*trivetpb.KeyRange, *trivetpb.Problem) {
	key, ok, p := q.bytes("key")
	if p != nil {
		return nil, p
	}
	if !ok {
		keys, _, p := parseKeyRange(q)
		return keys, p
	}
	if q.has("prefix", "prefix64", "start", "start64", "end", "end64") {
		return nil, badRequest("key and prefix, start or end are mutually exclusive")
	}
	if p := checkKey(string(key)); p != nil {
		return nil, p
	}
	return &trivetpb.KeyRange{Start: key, End: append(key[:len(key):len(key)], 0)}, nil
}

// watch serves GET /v1/watch. It ends when the caller disconnects, when the server or the node
// stops, or when the watcher needs a revision that is no longer retained.
func (s *Server) watch(c *call) *trivetpb.Problem {
	wq, p := parseWatch(&c.query, c.r.Header)
	if p != nil {
		return p
	}
	form := formOf(negotiate(c.r.Header, ndjsonType, eventStream, protobuf), wq.prev, c.valueForm)
	c.set("Vary", "Accept")
	if p := s.nodeStopped(); p != nil {
		return p // fails early, because the stream would only end with the same problem
	}
	if p := c.mayReadRange(wq.keys); p != nil {
		return p
	}
	w, items, p := c.openWatch(&wq)
	if p != nil {
		return p
	}
	defer w.Close()
	if items != nil {
		defer items.Close() // the stream closes it as soon as the items are sent
	}
	if p := c.mayReadRange(wq.keys); p != nil {
		return p
	}
	c.revision = w.Opened()
	c.header()
	c.set("Content-Type", form.mediaType())
	c.set("X-Accel-Buffering", "no") // otherwise nginx would collect frames before it sends them
	c.writeHead(http.StatusOK)
	if c.deadline != nil {
		c.cancel() // the timeout covers only the start of the answer
	}
	if c.r.Method != http.MethodHead {
		ws := newWatchStream(c, w, wq.keys, form)
		ws.once = wq.once
		if !c.fresh { // openWatch did not ask the cluster
			defer ws.confirm()()
			// The headers are sent now, because the first frame may come much later.
			ws.err = ws.flush()
		}
		ws.run(items, wq.keys)
	}
	return nil
}

// openWatch opens the watcher and, if initial items are requested, a view of them that the watcher
// continues.
//
// A watch from a revision that this node has begins at once, even without a leader. The caller is
// probably reconnecting, perhaps because the leader has failed, and a browser's EventSource gives
// up for good if the answer is an error. Only the synced frame, which makes a statement about the
// present, waits for the cluster (watchStream.confirm).
func (c *call) openWatch(wq *watchQuery) (*store.Watcher, *store.View, *trivetpb.Problem) {
	data := c.srv.node.Store()
	for wq.oldest {
		w, err := data.Watch(wq.keys, data.Stats().CompactRevision+1)
		if p := c.watchProblem(err); p == nil || p.Code != trivetpb.Code_COMPACTED { // the history may have moved on just now
			return w, nil, p
		}
	}
	if wq.from != 0 {
		w, err := data.Watch(wq.keys, wq.from)
		if p := c.watchProblem(err); p == nil || p.Code != trivetpb.Code_FUTURE_REVISION {
			return w, nil, p
		}
		// The caller may come from another node, which may be ahead of this one.
	}
	if p := c.awaitRead(raftnode.ReadOptions{}); p != nil {
		return nil, nil, p
	}
	from := wq.from
	var items *store.View
	if wq.initial {
		if p := c.awaitExpiry(gate.Reading(wq.keys)); p != nil {
			return nil, nil, p
		}
		v, err := c.openView(0)
		if err != nil {
			return nil, nil, c.srv.problemOf(err, false)
		}
		items, from = v, v.Revision()+1
	}
	w, err := data.Watch(wq.keys, from)
	if p := c.watchProblem(err); p != nil {
		if items != nil {
			items.Close()
		}
		return nil, nil, p
	}
	return w, items, nil
}

func (c *call) watchProblem(err error) *trivetpb.Problem {
	if err == nil {
		return nil
	}
	return c.srv.problemOf(err, false)
}

package httpapi

import (
	"net/http"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// watch serves GET /v1/watch. The stream normally lasts until the caller disconnects or, with follow=false,
// until the synced frame. It ends earlier on an error: for example, if the member stops, the caller loses
// permission, or a revision that the watcher needs has been compacted.
func (s *Server) watch(c *call) *trivetpb.Problem {
	wq, p := request.ParseWatch(&c.query, c.r.Header)
	if p != nil {
		return p
	}
	form := encode.WatchFormOf(media.Negotiate(c.r.Header, media.NDJSON, media.EventStream, media.Protobuf), wq.Prev, c.valueForm)
	c.set("Vary", "Accept")
	if p := s.nodeStopped(); p != nil {
		return p // fails early, because the stream would only end with the same problem
	}
	if p := c.mayReadRange(wq.Keys); p != nil {
		return p
	}
	w, items, p := openWatcher(c, &wq)
	if p != nil {
		return p
	}
	defer w.Close()
	if items != nil {
		defer items.Close() // for early returns; the stream closes the view as soon as the items are sent
	}
	if p := c.mayReadRange(wq.Keys); p != nil {
		return p
	}
	c.revision = w.Opened()
	c.header()
	c.set("Content-Type", form.MediaType())
	c.set("X-Accel-Buffering", "no") // otherwise nginx would collect frames before it sends them
	c.writeHead(http.StatusOK)
	if c.deadline != nil {
		c.cancel() // the timeout covers only the start of the response
	}
	if c.r.Method != http.MethodHead {
		ws := newWatchStream(c, w, wq.Keys, form)
		ws.once = wq.Once
		if !c.fresh { // openWatcher did not wait for the cluster, so this member may be behind
			defer ws.confirm()()
			// The headers are sent now, because the first frame may come much later.
			ws.err = ws.flush()
		}
		ws.run(items, wq.Keys)
	}
	return nil
}

// openWatcher opens the watcher. If initial items are requested, it also opens a view of them, and the watcher
// starts at the revision after the view's.
//
// A watch from a revision that this member already has begins at once, even without a leader. The caller is
// probably reconnecting, perhaps because the leader has failed, and a browser's EventSource never reconnects
// after an error status. Only the synced frame, which asserts that the watch has caught up, waits for the
// cluster (watchStream.confirm).
func openWatcher(c *call, wq *request.Watch) (*store.Watcher, *store.View, *trivetpb.Problem) {
	data := c.srv.node.Store()
	for wq.Oldest {
		w, err := data.Watch(wq.Keys, data.Stats().CompactRevision+1)
		if p := c.srv.watchProblem(err); p == nil || p.Code != trivetpb.Code_COMPACTED { // retry after a concurrent compaction
			return w, nil, p
		}
	}
	if wq.From != 0 {
		w, err := data.Watch(wq.Keys, wq.From)
		if p := c.srv.watchProblem(err); p == nil || p.Code != trivetpb.Code_FUTURE_REVISION {
			return w, nil, p
		}
		// The revision is in this member's future. The caller may have learned it from a member that is ahead,
		// so catch up first.
	}
	if p := c.awaitRead(raftnode.ReadOptions{}); p != nil {
		return nil, nil, p
	}
	from := wq.From
	var items *store.View
	if wq.Initial {
		if p := c.awaitExpiry(gate.Reading(wq.Keys)); p != nil {
			return nil, nil, p
		}
		v, err := c.openView(0)
		if err != nil {
			return nil, nil, c.srv.problemOf(err, false)
		}
		items, from = v, v.Revision()+1
	}
	w, err := data.Watch(wq.Keys, from)
	if p := c.srv.watchProblem(err); p != nil {
		if items != nil {
			items.Close()
		}
		return nil, nil, p
	}
	return w, items, nil
}

func (s *Server) watchProblem(err error) *trivetpb.Problem {
	if err == nil {
		return nil
	}
	return s.problemOf(err, false)
}

package client

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
)

// A client is bound to the cluster of the first endpoint that responds (binding.go), and rejects responses from
// any other cluster, except from a successor: one that was recovered or restored from the client's
// own, or later from a common ancestor. Members list their cluster's ancestors in the
// Trivet-Recovered-From header.
//
// A successor may lack writes that the client has seen, so it starts a new timeline, and whatever
// the client remembers by revision is discarded: watches end as compacted or resynchronize, and
// caches reload. Sessions, leases and locks continue if the successor has them.

// timeline is one sequence of revisions: that of a cluster since its bootstrap, or since its recovery.
type timeline struct {
	// cluster is the cluster ID, or nil until a member has reported it.
	cluster atomic.Pointer[string]
	// ancestors is the latest Trivet-Recovered-From header of the cluster; nil if there was none.
	ancestors atomic.Pointer[string]
	// revision is the highest revision seen in any response.
	revision atomic.Uint64
}

// id returns the cluster ID, or "" until a member has reported it.
func (tl *timeline) id() string {
	if own := tl.cluster.Load(); own != nil {
		return *own
	}
	return ""
}

// accepts reports whether a response from the given cluster belongs to this timeline. The first call binds the
// timeline to that cluster.
func (tl *timeline) accepts(told string) bool {
	own := tl.cluster.Load()
	if own == nil {
		tl.cluster.CompareAndSwap(nil, &told)
		own = tl.cluster.Load()
	}
	return *own == told
}

// noteRevision raises the timeline's revision to at least the given one.
func (tl *timeline) noteRevision(revision uint64) {
	for {
		old := tl.revision.Load()
		if revision <= old || tl.revision.CompareAndSwap(old, revision) {
			return
		}
	}
}

func (c *Client) timeline() *timeline { return c.currentTimeline.Load() }

// timelineOf returns the timeline of a response, or an error if the response is from neither the client's
// cluster nor a successor. A write's outcome is then unknown, unless the write has a session, which the other
// cluster would have rejected.
func (c *Client) timelineOf(r *request, n *node, resp *http.Response) (*timeline, *Error) {
	tl := c.timeline()
	told := resp.Header.Get("Trivet-Cluster")
	ancestors := resp.Header.Get("Trivet-Recovered-From")
	if last := n.Cluster.Load(); told != "" && (last == nil || *last != told) {
		n.Cluster.Store(new(told))
	}
	if told == "" || tl.accepts(told) {
		tl.noteAncestors(ancestors)
		return tl, nil
	}
	revision, _ := strconv.ParseUint(resp.Header.Get("Trivet-Revision"), 10, 64) // 0 if absent
	if next := c.followRecovery(told, ancestors, revision); next != nil {
		return next, nil
	}
	e := r.newError(r.hasSession)
	e.Code, e.Status, e.Retryable = codeWrongCluster, resp.StatusCode, true
	e.Node = nodeName(n, resp.Header)
	e.Detail = fmt.Sprintf("the member at %s belongs to cluster %s, which was not recovered or restored from this client's cluster %s: "+
		"check the endpoints, or open a new client to use that cluster", n.URL, quoteShort(told), quoteShort(c.timeline().id()))
	return nil, e
}

// noteAncestors records a Trivet-Recovered-From header. A restore can extend it at any time.
func (tl *timeline) noteAncestors(header string) {
	if old := tl.ancestors.Load(); header != "" && (old == nil || *old != header) {
		tl.ancestors.Store(new(header))
	}
}

// precedes reports whether the cluster with the given ID, ancestors and revision is a successor of this
// timeline.
func (tl *timeline) precedes(cluster, ancestors string, revision uint64) bool {
	var ours []string
	if header := tl.ancestors.Load(); header != nil {
		ours = strings.Split(*header, ", ")
	}
	theirs := strings.Split(ancestors, ", ")
	if slices.Contains(theirs, tl.id()) && !slices.Contains(ours, cluster) {
		return true
	}
	// A recovery or restore raises the revision to the wall clock, so the later of two related clusters has the
	// higher revision.
	related := slices.ContainsFunc(theirs, func(id string) bool { return id == tl.id() || slices.Contains(ours, id) })
	return related && revision > max(tl.revision.Load(), minJumpedRevision)
}

// minJumpedRevision is lower than any revision that was raised to the wall clock. Recoveries by earlier
// releases did not raise the revision, so lower revisions do not show which cluster is later.
const minJumpedRevision = 1 << 48

// followRecovery moves the client to the cluster and returns the new timeline. It returns nil if
// the cluster is not a successor.
func (c *Client) followRecovery(cluster, ancestors string, revision uint64) *timeline {
	c.timelineMu.Lock()
	defer c.timelineMu.Unlock()
	own := c.timeline()
	if own.accepts(cluster) {
		return own // a concurrent response already switched timelines
	}
	if !own.precedes(cluster, ancestors, revision) {
		return nil
	}
	next := new(timeline)
	next.cluster.Store(&cluster)
	next.noteAncestors(ancestors)
	next.noteRevision(revision)
	c.currentTimeline.Store(next)
	// Writes that have a seq keep their session, which may have survived. New writes get a new one.
	c.sessions.rotate()
	c.cfg.Logger.Warn("trivet: the cluster was recovered or restored; continuing with its successor",
		"before", own.id(), "now", cluster)
	return next
}

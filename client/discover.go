package client

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"trivet/client/internal/failover"
	"trivet/internal/apijson"
)

const (
	// learnPause is the minimum interval between discovery rounds. While calls keep failing it grows to
	// maxLearnPause, because each round makes a member contact all other members.
	learnPause    = 100 * time.Millisecond
	maxLearnPause = time.Second
	// learnTimeout is how long a member may take to describe the cluster, for which it queries all other
	// members.
	learnTimeout = 2 * time.Second
)

// refresh starts any periodic work that is due, without waiting for it: member discovery, rereading the token
// file and recycling connections.
func (c *Client) refresh() {
	if c.members.Outdated() {
		c.requestDiscovery()
	}
	if c.credentials.due() {
		_ = c.background(c.credentials.reload) // a slow disk must not delay the call
	}
	c.recycle()
}

// recycleInterval is the interval at which idle connections are closed while the client is in use. Only a new
// connection resolves the host name again, so this is how the client follows DNS changes.
const recycleInterval = time.Minute

func (c *Client) recycle() {
	now := int64(time.Since(c.start))
	last := c.recycled.Load()
	if c.ownTransport != nil && time.Duration(now-last) > recycleInterval && c.recycled.CompareAndSwap(last, now) {
		if c.batchConns != nil {
			c.batchConns.CloseIdle()
		}
		c.ownTransport.CloseIdleConnections()
		c.healthTransport.CloseIdleConnections()
	}
}

func (c *Client) requestDiscovery() {
	select {
	case c.learn <- struct{}{}:
	default: // already requested
	}
}

// discover runs member discovery on request, until the client is closed.
func (c *Client) discover() {
	var busySince, last time.Time
	for {
		select {
		case <-c.learn:
		case <-c.ctx.Done():
			return
		}
		if time.Since(last) > 2*learnPause {
			busySince = time.Now()
		}
		c.learnMembers()
		if !sleep(c.ctx, min(max(time.Since(busySince)/4, learnPause), maxLearnPause)) {
			return
		}
		last = time.Now()
	}
}

// learnMembers asks each member in turn for the member list, and adopts the first usable one.
func (c *Client) learnMembers() {
	for _, n := range c.members.Order(failover.ConfirmedRead, false) {
		var doc apijson.Cluster
		r := clusterRequest(&doc)
		ctx, cancel := context.WithTimeout(c.ctx, learnTimeout)
		e := c.attempt(ctx, n, r, learnTimeout)
		cancel()
		if c.ctx.Err() != nil {
			return
		}
		if e == nil && c.adopt(n, &doc) {
			return
		}
		if e != nil {
			c.cfg.Logger.Debug("trivet: member discovery failed", "node", n.URL, "error", e)
			if e.Code == codeUnavailable {
				r.link.RetireGroup()
				c.members.Failed(n, failover.Silent)
			}
		}
	}
}

// adopt replaces the member list with the one that n returned. It returns false if that list is unusable.
func (c *Client) adopt(n *node, doc *apijson.Cluster) bool {
	if known := c.timeline(); !known.accepts(doc.Cluster) {
		// The endpoints probably span two clusters. Staying with either is better than alternating between
		// them.
		c.cfg.Logger.Warn("trivet: ignoring the member list from a different cluster",
			"node", n.URL, "cluster", doc.Cluster, "own", known.id())
		return false
	}
	var members []failover.Member
	for _, m := range doc.Members {
		members = append(members, failover.Member{
			URL: memberURL(n.Given, m.API), Leader: m.Leader || (m.ID == doc.Leader && m.ID != ""), Healthy: m.Healthy && m.Reason == "",
		})
	}
	if !slices.ContainsFunc(members, func(m failover.Member) bool { return m.URL != nil }) {
		return false
	}
	c.members.Replace(n, members)
	for _, m := range members {
		if m.URL != nil {
			c.members.At(m.URL).Cluster.CompareAndSwap(nil, &doc.Cluster)
		}
	}
	return true
}

// memberURL converts an advertised API address to a URL. A bare HOST:PORT inherits the scheme of asked. It
// returns nil for an unusable address, including a downgrade from https to http: a member must not be able to
// make the client send its token unencrypted.
func memberURL(asked *url.URL, api string) *url.URL {
	if api == "" {
		return nil
	}
	if !strings.Contains(api, "://") {
		api = asked.Scheme + "://" + api
	}
	u, err := parseEndpoint(api)
	if err != nil || (asked.Scheme == "https" && u.Scheme != "https") {
		return nil
	}
	return u
}

package client

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"trivet/client/internal/failover"
	"trivet/internal/adminjson"
)

const (
	// learnPause is the pause between two rounds of learning, however many calls fail. While they keep
	// failing it grows to maxLearnPause, because each round makes a member contact all others.
	learnPause    = 100 * time.Millisecond
	maxLearnPause = time.Second
	// learnTimeout is how long one node may take to describe the cluster. For that it asks all
	// other members.
	learnTimeout = 2 * time.Second
)

// refresh has the members learned again if they are old, or if no leader is known. It does not wait
// for that.
func (c *Client) refresh() {
	if c.members.Outdated() {
		c.relearn()
	}
	if c.credentials.due() {
		_ = c.background(c.credentials.look) // no call waits for a slow disk
	}
	c.recycle()
}

// recycleEvery is how often idle connections are closed while the client is used. Only a new
// connection looks up the host's name again, and so notices that it points elsewhere. Most
// connections are idle at some such moment.
const recycleEvery = time.Minute

func (c *Client) recycle() {
	now := int64(time.Since(c.start))
	last := c.recycled.Load()
	if c.ownTransport != nil && time.Duration(now-last) > recycleEvery && c.recycled.CompareAndSwap(last, now) {
		if c.batchConns != nil {
			c.batchConns.CloseIdle()
		}
		c.ownTransport.CloseIdleConnections()
		c.healthTransport.CloseIdleConnections()
	}
}

func (c *Client) relearn() {
	select {
	case c.learn <- struct{}{}:
	default: // already asked for
	}
}

// discover learns the members each time that it is asked to, until the client is closed.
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

// learnMembers asks one node after the other about the cluster, until one names members that can be
// reached. If none does, nothing changes.
func (c *Client) learnMembers() {
	for _, n := range c.members.Order(failover.ConfirmedRead, false) {
		var doc adminjson.Cluster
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

// adopt replaces the client's members with those in a node's answer. It returns false if they
// cannot be used.
func (c *Client) adopt(n *node, doc *adminjson.Cluster) bool {
	if known := c.timeline(); !known.accepts(doc.Cluster) {
		// Most likely the endpoints belong to two clusters. To alternate between the two would be
		// worse than to stay with either.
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
	return true
}

// memberURL returns the URL of a member, from the API address that it advertises: a URL, or a host
// and port, which get the scheme of asked. It returns nil for an address that must not be used.
// That includes plain http if asked has https: the token is sent to every member, and must not go
// over the network unencrypted because a node said so.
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

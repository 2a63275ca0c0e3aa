package dev

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"trivet/cmd/trivet/internal/connect"
)

const (
	// devPollInterval is the interval at which each member's status is polled.
	devPollInterval = 200 * time.Millisecond
	// devReportAfter is how long a member must be unresponsive, or the cluster leaderless, before that is
	// printed.
	devReportAfter = 2 * time.Second
	// devBackoff is the pause before --restart restarts a member that has died. If the member keeps
	// dying, the pause doubles each time, up to devMaxBackoff.
	devBackoff    = 500 * time.Millisecond
	devMaxBackoff = 30 * time.Second
)

// observation is the result of polling a member's status.
type observation struct {
	node *devNode
	// respondedAt is when the last successful request was sent.
	respondedAt time.Time
	status      connect.NodeStatus
	ready       bool
	reason      string // why the member is not ready
}

// observe polls a member's status until ctx is done.
func observe(ctx context.Context, n *devNode, seen chan<- observation) {
	nodes := connect.NewRawClient(connect.Credentials{})
	o := observation{node: n, reason: "no response yet"}
	tick := time.NewTicker(devPollInterval)
	defer tick.Stop()
	for {
		asked := time.Now()
		asking, done := context.WithTimeout(ctx, devReportAfter/2)
		response, err := nodes.Ask(asking, n.url)
		done()
		if err == nil {
			o.respondedAt, o.status = asked, response.NodeStatus
			o.ready, o.reason = response.Ready, strings.Join(response.Reasons, "; ")
		} else {
			o.ready, o.reason = false, err.Error()
		}
		select {
		case seen <- o:
		case <-ctx.Done():
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// watch reports cluster events and restarts members as scheduled. It returns errInterrupted on a signal or when
// ctx is done, and another error if dev cannot continue, for example because no member is left.
func (c *devCluster) watch(ctx, watching context.Context) error {
	for {
		select {
		case o := <-c.seen:
			if err := c.handleObservation(o); err != nil {
				return err
			}
		case e := <-c.exits:
			if err := c.handleExit(watching, e); err != nil {
				return err
			}
		case n := <-c.restarts:
			if err := n.start(c.starter, c.program, c.exits); err != nil {
				return err
			}
		case <-c.signals:
			return errInterrupted
		case <-ctx.Done():
			return errInterrupted
		}
	}
}

// handleObservation records the result of a status poll, and reports changes in the member's availability and
// in leadership. It returns an error if no member is left or dev.json cannot be saved.
func (c *devCluster) handleObservation(o observation) error {
	n := o.node
	// Ignore a response to a request sent before the last exit: it may come from the previous process.
	if !o.respondedAt.After(n.died) {
		return nil
	}
	n.seen = o
	switch silent := time.Since(o.respondedAt) > devReportAfter; {
	case silent && !n.absent:
		n.absent = true
		fmt.Fprintf(c.out, "%s  is not responding: %s\n", n.id, o.reason)
		if n.process == nil && !c.restart { // started manually, so no devExit will arrive
			return c.checkAnyLeft()
		}
	case !silent && o.ready && n.absent:
		n.absent, n.backoff = false, 0
		if err := c.dir.markRemoved(n.id, false); err != nil {
			return err
		}
		pid := ""
		if n.process != nil {
			pid = fmt.Sprintf("pid %d  ", n.process.Pid)
		}
		fmt.Fprintf(c.out, "%s  is back  %s  %s%s\n", n.id, n.url, pid, o.status.Role)
	}
	c.reportLeader()
	return nil
}

// handleExit reports a member's exit. With --restart, it schedules a restart, unless the member was removed
// from the cluster. It returns an error if no member is left or dev.json cannot be saved.
func (c *devCluster) handleExit(watching context.Context, e devExit) error {
	n := e.node
	if n.ended(); n.wasRemoved() {
		if err := c.dir.markRemoved(n.id, true); err != nil {
			return err
		}
		c.reportRemoved(n)
		return c.checkAnyLeft()
	}
	why := e.how
	// The log explains an exit status, but not a fatal signal.
	if strings.HasPrefix(e.how, "exit status") {
		why += ": " + n.lastOutput()
	}
	if c.restart {
		n.backoff = min(max(2*n.backoff, devBackoff), devMaxBackoff)
		fmt.Fprintf(c.out, "%s  exited (%s); restarting in %v\n", n.id, why, n.backoff)
		time.AfterFunc(n.backoff, func() {
			select {
			case c.restarts <- n:
			case <-watching.Done():
			}
		})
		return nil
	}
	fmt.Fprintf(c.out, "%s  exited (%s); to restart it:\n    %s\n", n.id, why, shellLine(append([]string{c.called}, n.serveArgs()...)))
	return c.checkAnyLeft()
}

// reportRemoved prints that a member ended because it was removed from the cluster. It is not
// restarted, because with the same data directory it would end again.
func (c *devCluster) reportRemoved(n *devNode) {
	fmt.Fprintf(c.out, "%s  exited: it was removed from the cluster\n", n.id)
	if others := c.running(); len(others) > 0 {
		fmt.Fprintf(c.out, "    to rejoin, remove %s, then run\n    %s\n", shellLine([]string{n.data}),
			shellLine(append([]string{c.called}, append(n.serveArgs(), "--join", urlsOf(others))...)))
		fmt.Fprintln(c.out, "    in another shell, while dev runs; stop that member yourself before you start dev again")
	}
}

// checkAnyLeft returns an error if no member is left. A manually started member counts while it responds.
func (c *devCluster) checkAnyLeft() error {
	for _, n := range c.nodes {
		if n.process != nil || !n.absent {
			return nil
		}
	}
	return errors.New("no member is left")
}

// currentLeader returns the ID and term of the leader, "" if there is none. A leader that was cut off may still
// believe that it leads, so the one with the latest term counts.
func (c *devCluster) currentLeader() (id string, term uint64) {
	for _, n := range c.nodes {
		if st := n.seen.status; st.Role == "leader" && !n.absent && st.Term > term {
			id, term = n.id, st.Term
		}
	}
	return id, term
}

// reportLeader prints a line when the leader or its term changes, and when the cluster has had no leader for
// devReportAfter.
func (c *devCluster) reportLeader() {
	now, term := c.currentLeader()
	if now != "" {
		c.leaderless = time.Time{}
		if now != c.leader || term != c.term {
			fmt.Fprintf(c.out, "%s  is the leader now\n", now)
			c.leader, c.term = now, term
		}
		return
	}
	switch {
	case c.leaderless.IsZero():
		c.leaderless = time.Now()
	case c.leader != "" && time.Since(c.leaderless) > devReportAfter:
		here := 0
		for _, n := range c.nodes {
			if !n.absent {
				here++
			}
		}
		fmt.Fprintf(c.out, "no leader: %d of %d members are responding\n", here, len(c.nodes))
		c.leader = ""
	}
}

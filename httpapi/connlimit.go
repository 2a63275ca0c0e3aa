package httpapi

import (
	"slices"
	"sync/atomic"
	"time"

	"trivet/internal/trivetpb"
)

// A member that turns connections away fails /readyz, so that a load balancer sends them elsewhere. It does so only
// while a quorum of other voters is ready and accepts connections. Otherwise the balancer would drop members that
// still serve most of their clients, and overload the rest.
//
// Members report whether they accept connections in their activity samples. Each publishes its sample before it
// reads its peers', so of those that fill up at the same time, the last one sees all the others.

const (
	atConnLimit = "the member is at its connection limit"
	// minAcceptingSamples is the number of a peer's latest samples that are examined. The peer counts as
	// available only if it accepted connections in each of them; it may have fewer, but needs at least one.
	minAcceptingSamples = 3
)

// connLimit is a server's state with respect to Config.MaxConns.
type connLimit struct {
	// full is set when a connection exceeds the limit, and cleared once a sixteenth of the limit is free again.
	// It belongs to recordActivity.
	full    bool
	unready atomic.Bool
}

// sampleConnLimit updates connLimit.full, and reports whether the member has room for connections that other
// members turn away.
func (s *Server) sampleConnLimit() (accepts bool) {
	l := &s.connLimit
	nearLimit := s.conns.Open() >= int64(s.cfg.MaxConns-s.cfg.MaxConns/16)
	if l.full = s.conns.TakeExceeded() || l.full && nearLimit; !l.full {
		l.unready.Store(false) // become ready before the sample tells the peers that they can rely on this member
	}
	return !l.full && !nearLimit
}

// judgeConnLimit decides readiness until the next sample. It queries the peers only while the member is full.
func (s *Server) judgeConnLimit() {
	unready := s.connLimit.full && s.quorumAcceptsConns()
	if was := s.connLimit.unready.Swap(unready); unready && !was {
		s.cfg.Logger.Warn("this member is at its connection limit; it reports not ready while others have room", "limit", s.cfg.MaxConns)
	}
}

// quorumAcceptsConns reports whether this member is a voter, and a quorum of others is ready and accepts
// connections. A replica always stays ready: replicas may have a load balancer of their own, and nothing would
// keep all of them from dropping out of it.
func (s *Server) quorumAcceptsConns() bool {
	recent := s.node.Activity(s.life, uint64(time.Now().Add(-(minAcceptingSamples+1)*activityStep).UnixMilli()))
	cluster, err := s.node.Cluster(s.life)
	if err != nil {
		return false
	}
	voters, available, votes := 0, 0, false
	for _, m := range cluster.Members {
		if m.Role != "voter" {
			continue
		}
		voters++
		if m.ID == s.node.ID() {
			votes = true
		} else if m.Healthy && m.Reason == "" && keptAccepting(recent[m.ID]) {
			available++
		}
	}
	return votes && available > voters/2
}

func keptAccepting(samples []*trivetpb.ActivitySample) bool {
	samples = samples[max(len(samples)-minAcceptingSamples, 0):] // there are more if the peer's clock is ahead
	return len(samples) > 0 && !slices.ContainsFunc(samples, func(s *trivetpb.ActivitySample) bool { return !s.AcceptsConnections })
}

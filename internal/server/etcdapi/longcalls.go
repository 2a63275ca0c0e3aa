package etcdapi

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"trivet/store"
)

// Streams, Lock and Campaign can last indefinitely. The server ends them when it shuts down, when their token
// is revoked, and, if the client requires a leader, when the member cannot reach one. At a shutdown they end with
// Unavailable, so that clients resume their watches at another member.

const (
	checkInterval = 500 * time.Millisecond
	// leaderlessChecks is the number of consecutive checks without a leader that end a call. It lets calls outlast
	// an election, and still lets a client renew a lease of 10 s at another member in time.
	leaderlessChecks = 4
	// revokedGrace is how long a client whose token was revoked has to read the end of its stream.
	revokedGrace = 5 * time.Second
)

type longCall struct {
	*call
	needsLeader bool
	end         context.CancelCauseFunc
}

// longCalls is the set of long calls in progress.
type longCalls struct {
	mu  sync.Mutex
	all map[*longCall]struct{}
}

func (l *longCalls) add(c *longCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all[c] = struct{}{}
}

func (l *longCalls) remove(c *longCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.all, c)
}

func (l *longCalls) list() []*longCall {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.all))
}

// runLong runs the handler of a long call. If the server ends the call, the error says why.
func (s *Server) runLong(ctx context.Context, c *call, handle func(context.Context) error) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	long := &longCall{c, needsLeader(ctx), end}
	s.long.add(long)
	defer s.long.remove(long)
	if s.isStopping() { // Shutdown may have missed this call
		return rpctypes.ErrGRPCStopped
	}
	err := handle(ctx)
	if cause := context.Cause(ctx); err != nil && cause != nil {
		if _, fromServer := status.FromError(cause); fromServer {
			return cause
		}
	}
	return err
}

// superviseLongCalls ends the calls that have lost their token or leader, until ctx is done.
func (s *Server) superviseLongCalls(ctx context.Context) {
	var checked *store.APITokens
	for tick, leaderless := time.Tick(checkInterval), 0; ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		if leaderless++; s.node.ReachesLeader() {
			leaderless = 0
		}
		s.isolated.Store(leaderless >= isolatedChecks)
		tokens := s.gate.Tokens()
		if tokens == checked && leaderless < leaderlessChecks {
			continue
		}
		checked = tokens
		for _, c := range s.long.list() {
			// Look the caller up in the current tokens: its token may have been created after the set above was
			// read.
			if caller := c.caller.Load(); caller != nil && s.gate.Tokens().Find(caller.Id) == nil {
				c.end(rpctypes.ErrGRPCInvalidAuthToken)
				if c.writer != nil {
					c.writer.setDeadline((*http.ResponseController).SetWriteDeadline, time.Now().Add(revokedGrace))
				}
			} else if c.needsLeader && leaderless >= leaderlessChecks {
				c.end(rpctypes.ErrGRPCNoLeader)
			}
		}
	}
}

// needsLeader reports whether the client set etcd's require-leader option.
func needsLeader(ctx context.Context) bool {
	values := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	return len(values) > 0 && values[0] == rpctypes.MetadataHasLeader
}

func (s *Server) hasLeader() bool { return s.node.Status().Leader != "" }

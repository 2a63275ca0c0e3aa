package etcdapi

import (
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// etcd's Go client sends calls to its endpoints in rotation, including an isolated member. That member redirects
// them with a status that the client retries at its next endpoint. Other clients would report the status, so their
// calls keep waiting for a leader.

var (
	// errRedirect makes etcd's Go client retry a unary call at its next endpoint. The client retries writes
	// too, so return this error only if nothing was applied. After its last attempt, the client converts the
	// error to rpctypes.ErrNoLeader.
	errRedirect = status.Error(codes.DeadlineExceeded, rpctypes.ErrorDesc(rpctypes.ErrGRPCNoLeader))
	// errRedirectRenewal is errRedirect for KeepAliveOnce, which does not retry after an error text that etcd's
	// client recognizes.
	errRedirectRenewal = status.Error(codes.Unavailable, "etcdserver: this member cannot reach a leader")
)

const (
	// isolatedChecks is the number of consecutive checks without a leader after which calls are redirected.
	// Until then they wait for an election.
	isolatedChecks = 3
	// clientAttempts is the default maximum number of attempts that etcd's Go client makes for a unary call.
	clientAttempts = 100
)

// followsRedirects reports whether the call is from etcd's Go client, and has not asked to fail without a leader.
func followsRedirects(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey)) > 0 && !needsLeader(ctx)
}

// redirectIfIsolated returns the redirect error if the member is isolated and the client will retry elsewhere.
// It is called before each step of a call that needs a quorum. Only the first step can be redirected, because
// after it something may have been applied.
func (s *Server) redirectIfIsolated(ctx context.Context) error {
	c := callOf(ctx)
	if c == nil {
		return nil
	}
	redirect := c.redirect
	c.redirect = nil
	if redirect == nil || !s.isolated.Load() || !followsRedirects(ctx) || s.node.ReachesLeader() {
		return nil
	}
	time.Sleep(redirectPause(ctx))
	if s.node.ReachesLeader() {
		return nil
	}
	return redirect
}

// redirectPause returns how long to delay a redirect, so that the client's limited attempts last for
// requestTimeout if no member has a leader. Half of the attempts are reserved for the last second before the
// deadline, so that a call with a short deadline loses little time.
func redirectPause(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= time.Second {
		return time.Second / (clientAttempts / 2)
	}
	return (requestTimeout - time.Second) / (clientAttempts / 2)
}

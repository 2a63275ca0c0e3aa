package etcdapi

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"trivet/internal/trivetpb"
)

// etcdErrors maps error codes to their etcd equivalents.
var etcdErrors = map[trivetpb.Code]error{
	trivetpb.Code_COMPACTED:         rpctypes.ErrGRPCCompacted,
	trivetpb.Code_FUTURE_REVISION:   rpctypes.ErrGRPCFutureRev,
	trivetpb.Code_KEY_NOT_FOUND:     rpctypes.ErrGRPCKeyNotFound,
	trivetpb.Code_LEASE_NOT_FOUND:   rpctypes.ErrGRPCLeaseNotFound,
	trivetpb.Code_LEASE_EXISTS:      rpctypes.ErrGRPCLeaseExist,
	trivetpb.Code_DUPLICATE_KEY:     rpctypes.ErrGRPCDuplicateKey,
	trivetpb.Code_QUOTA_EXCEEDED:    rpctypes.ErrGRPCNoSpace,
	trivetpb.Code_OVERLOADED:        rpctypes.ErrGRPCRequestTooManyRequests,
	trivetpb.Code_UNAUTHENTICATED:   rpctypes.ErrGRPCInvalidAuthToken,
	trivetpb.Code_PERMISSION_DENIED: rpctypes.ErrGRPCPermissionDenied,
	trivetpb.Code_NO_LEADER:         rpctypes.ErrGRPCNoLeader,
	trivetpb.Code_DRAINING:          rpctypes.ErrGRPCStopped,
	trivetpb.Code_TIMEOUT:           rpctypes.ErrGRPCTimeout,
	trivetpb.Code_NOT_FRESH:         rpctypes.ErrGRPCTimeout,
}

// otherCodes holds the gRPC codes of errors that have no etcd equivalent and keep Trivet's message. The default
// is InvalidArgument.
var otherCodes = map[trivetpb.Code]codes.Code{
	trivetpb.Code_TOO_LARGE: codes.InvalidArgument,
	trivetpb.Code_UPGRADING: codes.Unavailable,
	trivetpb.Code_INTERNAL:  codes.Internal,

	trivetpb.Code_NOT_UNIQUE:    codes.FailedPrecondition,
	trivetpb.Code_NOT_INDEXABLE: codes.FailedPrecondition,
}

// errorOf converts a problem to a gRPC error. A timeout caused by the client's own deadline or cancellation is
// reported with the standard gRPC status.
func errorOf(ctx context.Context, p *trivetpb.Problem) error {
	if p.Code == trivetpb.Code_TIMEOUT && ctx.Err() != nil && context.Cause(ctx) != errDefaultTimeout {
		return status.FromContextError(ctx.Err()).Err()
	}
	if p.Code == trivetpb.Code_NO_LEADER && p.Unknown { // the write may have been applied, but etcd's "no leader" invites a retry
		return rpctypes.ErrGRPCTimeoutDueToLeaderFail
	}
	if p.Code == trivetpb.Code_QUOTA_EXCEEDED && p.Limit != 0 { // only a prefix is full, and the detail names it
		return status.Error(codes.ResourceExhausted, "etcdserver: "+p.Detail)
	}
	if err, ok := etcdErrors[p.Code]; ok {
		return err
	}
	code, ok := otherCodes[p.Cause()]
	if !ok {
		code = codes.InvalidArgument
	}
	return status.Error(code, "etcdserver: "+p.Detail)
}

// isTransient reports whether a write failed because of overload, a missing leader or a timeout, or has an
// unknown outcome. p may be nil.
func isTransient(p *trivetpb.Problem) bool {
	switch p.GetCode() {
	case trivetpb.Code_OVERLOADED, trivetpb.Code_NO_LEADER, trivetpb.Code_TIMEOUT:
		return true
	}
	return p.GetUnknown()
}

// problemIn returns the problem that err wraps, or nil.
func problemIn(err error) *trivetpb.Problem {
	var p *trivetpb.Problem
	errors.As(err, &p)
	return p
}

// contextError returns the error of a context as a gRPC error, or nil if it is not done.
func contextError(ctx context.Context) error { return status.FromContextError(ctx.Err()).Err() }

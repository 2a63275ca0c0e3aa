package etcdcopy

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	maxAttempts = 20
	retryDelay  = 250 * time.Millisecond
	// requestTimeout covers all attempts. Without it, etcd's client waits forever for an unreachable cluster.
	requestTimeout = 5 * time.Minute
)

// retry repeats an idempotent request while the cluster is unavailable, up to maxAttempts times and within
// requestTimeout.
func retry[T any](ctx context.Context, request func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for attempt := 1; ; attempt++ {
		response, err := request(ctx)
		code := status.Code(err)
		if known, ok := errors.AsType[rpctypes.EtcdError](err); ok {
			code = known.Code()
		}
		if code != codes.Unavailable || attempt == maxAttempts {
			return response, err
		}
		select {
		case <-time.After(retryDelay):
		case <-ctx.Done():
			return response, ctx.Err()
		}
	}
}

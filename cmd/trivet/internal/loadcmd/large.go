package loadcmd

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"trivet/client"
	"trivet/cmd/trivet/internal/kvfile"
)

// largeValues writes values through the etcd API. Unless the members have --max-value, that API accepts larger
// values than the HTTP API, so a cluster needs it to load its own export.
type largeValues struct {
	dial    func(context.Context) (*clientv3.Client, error)
	timeout time.Duration

	// mu guards the fields below, and serializes the writes so that each has the whole timeout.
	mu     sync.Mutex
	dialed bool
	etcd   *clientv3.Client // nil if the API is not available
}

// put writes a pair that the HTTP API has rejected with tooLarge. It returns that error if v is nil or the etcd API
// cannot store the pair either, and client.ErrConflict if a condition is false.
func (v *largeValues) put(ctx context.Context, p kvfile.Pair, tooLarge error, conditions ...clientv3.Cmp) error {
	if v == nil || p.Evictable || !p.ExpiresAt.IsZero() { // the etcd API has neither marks nor fixed expiry times
		return tooLarge
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, v.timeout)
	defer cancel()
	if !v.available(ctx, string(p.Key)) {
		return tooLarge
	}
	lease := clientv3.NoLease
	if p.TTL > 0 {
		granted, err := v.etcd.Grant(ctx, int64(math.Ceil(p.TTL.Seconds())))
		if err != nil {
			return fmt.Errorf("%w; the etcd API granted no lease for it: %v", tooLarge, err)
		}
		lease = granted.ID
	}
	res, err := v.etcd.Txn(ctx).If(conditions...).Then(clientv3.OpPut(string(p.Key), string(p.Value), clientv3.WithLease(lease))).Commit()
	code := status.Code(err)
	if known, ok := err.(rpctypes.EtcdError); ok {
		code = known.Code()
	}
	switch code {
	case codes.OK:
		if !res.Succeeded {
			return client.ErrConflict
		}
		return nil
	case codes.InvalidArgument, codes.ResourceExhausted, codes.PermissionDenied, codes.FailedPrecondition:
		return fmt.Errorf("%w; the etcd API rejects it too: %v", tooLarge, err)
	}
	return fmt.Errorf("%w: writing through the etcd API: %v", client.ErrUnknown, err)
}

// available connects on its first call. It tests the connection with a read, because a write that gets no response
// would stop the load.
func (v *largeValues) available(ctx context.Context, key string) bool {
	if !v.dialed {
		v.dialed = true
		etcd, err := v.dial(ctx)
		if err != nil {
			return false
		}
		if _, err := etcd.Get(ctx, key, clientv3.WithCountOnly()); err != nil {
			etcd.Close()
			return false
		}
		v.etcd = etcd
	}
	return v.etcd != nil
}

func (v *largeValues) close() {
	if v.etcd != nil {
		v.etcd.Close()
	}
}

// etcdUnchanged is the condition that a key was last written at a revision, or is absent if that is 0.
func etcdUnchanged(key []byte, revision uint64) clientv3.Cmp {
	return clientv3.Compare(clientv3.ModRevision(string(key)), "=", int64(revision))
}

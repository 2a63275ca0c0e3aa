package etcdcopy

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// grant returns a new lease with the given keys attached.
func grant(t *testing.T, c *clientv3.Client, keys ...string) clientv3.LeaseID {
	t.Helper()
	lease, err := c.Grant(t.Context(), 600)
	require.NoError(t, err)
	for _, key := range keys {
		_, err := c.Put(t.Context(), key, "", clientv3.WithLease(lease.ID))
		require.NoError(t, err)
	}
	return lease.ID
}

func handOver(t *testing.T, c *Copier) {
	t.Helper()
	skipped, err := c.HandOver(t.Context())
	require.NoError(t, err)
	require.Empty(t, skipped)
}

// renewals records one-off lease renewals.
type renewals struct {
	clientv3.Lease
	mu  sync.Mutex
	ids []clientv3.LeaseID
}

func (r *renewals) KeepAliveOnce(ctx context.Context, id clientv3.LeaseID) (*clientv3.LeaseKeepAliveResponse, error) {
	r.mu.Lock()
	r.ids = append(r.ids, id)
	r.mu.Unlock()
	return r.Lease.KeepAliveOnce(ctx, id)
}

func TestHandOverRenewsOnlyLeasesThatAreLiveInTheSource(t *testing.T) {
	for _, prefix := range []string{"", "k/"} {
		from, to := cluster(t), cluster(t)
		renewed := &renewals{Lease: to.Lease}
		to.Lease = renewed
		live, ended, keyless := grant(t, from, "k/live"), grant(t, from, "k/ended"), grant(t, from)
		c := &Copier{From: from, To: to, Prefix: prefix}
		copyAll(t, c)
		_, err := from.Revoke(t.Context(), ended)
		require.NoError(t, err)
		handOver(t, c)
		c.Close()

		want := []clientv3.LeaseID{live}
		if prefix == "" {
			want = append(want, keyless)
		}
		all, err := to.Leases(t.Context())
		require.NoError(t, err)
		var have []clientv3.LeaseID
		for _, l := range all.Leases {
			have = append(have, l.ID)
		}
		require.ElementsMatch(t, want, have, prefix)
		require.ElementsMatch(t, want, renewed.ids, prefix)
	}
}

// told alters the lease information that a cluster returns.
type told struct {
	clientv3.Lease
	change func(*clientv3.LeaseTimeToLiveResponse)
}

func (l told) TimeToLive(ctx context.Context, id clientv3.LeaseID, options ...clientv3.LeaseOption) (*clientv3.LeaseTimeToLiveResponse, error) {
	r, err := l.Lease.TimeToLive(ctx, id, options...)
	if err == nil {
		l.change(r)
	}
	return r, err
}

// A lease whose remaining TTL rounds down to zero is still alive, and its owner may renew it.
func TestALeaseInItsLastSecondKeepsItsKeys(t *testing.T) {
	from, to := cluster(t), cluster(t)
	grant(t, from, "leader")
	from.Lease = told{from.Lease, func(r *clientv3.LeaseTimeToLiveResponse) { r.TTL = 0 }}
	c := &Copier{From: from, To: to}
	defer c.Close()
	copyAll(t, c)
	handOver(t, c)
	require.Equal(t, contents(t, t.Context(), from), contents(t, t.Context(), to))
}

func TestHandOverFailsIfACopiedLeaseIsGoneFromTheDestination(t *testing.T) {
	from, to := cluster(t), cluster(t)
	lost := grant(t, from, "leader")
	c := &Copier{From: from, To: to}
	defer c.Close()
	copyAll(t, c)
	_, err := to.Revoke(t.Context(), lost)
	require.NoError(t, err)
	_, err = c.HandOver(t.Context())
	require.ErrorContains(t, err, "has expired in the destination")
	all, err := to.Leases(t.Context())
	require.NoError(t, err)
	require.Empty(t, all.Leases)
}

func TestHandOverFailsIfALeasedKeyAppearsAfterTheCopy(t *testing.T) {
	from, to := cluster(t), cluster(t)
	c := &Copier{From: from, To: to}
	defer c.Close()
	copyAll(t, c)
	grant(t, from, "leader")
	_, err := c.HandOver(t.Context())
	require.ErrorIs(t, err, ErrSourceBusy)
	require.Empty(t, must(to.Leases(t.Context())).Leases)
}

func TestHandOverFailsIfALeasesTTLDiffersFromTheSource(t *testing.T) {
	c := newCopier(t)
	grant(t, c.From, "leader")
	copyAll(t, c)
	c.From.Lease = told{c.From.Lease, func(r *clientv3.LeaseTimeToLiveResponse) { r.GrantedTTL = 900 }}
	_, err := c.HandOver(t.Context())
	require.ErrorContains(t, err, "a TTL of 600 s instead of 900 s")
}

// The source reports what Trivet does for a key with expires_at, after a copy that took 500 seconds.
func TestAMigratedKeyKeepsItsFixedExpiryTime(t *testing.T) {
	for _, interrupted := range []bool{false, true} {
		c := newCopier(t)
		id := grant(t, c.From, "reset")
		must(c.From.Put(t.Context(), "reset", "ann", clientv3.WithLease(id)))
		copyAll(t, c)
		created := must(c.To.Get(t.Context(), "reset")).Kvs[0].CreateRevision
		c.From.Lease = told{c.From.Lease, func(r *clientv3.LeaseTimeToLiveResponse) { r.TTL, r.GrantedTTL = 100, 100 }}
		if interrupted {
			c.Close()
			c = &Copier{From: c.From, To: c.To}
			defer c.Close()
			copyAll(t, c)
		}
		handOver(t, c)
		kv := must(c.To.Get(t.Context(), "reset")).Kvs[0]
		require.Equal(t, "ann", string(kv.Value))
		require.True(t, interrupted || kv.CreateRevision == created)
		require.EqualValues(t, 100, must(c.To.TimeToLive(t.Context(), clientv3.LeaseID(kv.Lease))).GrantedTTL)
		require.Len(t, must(c.To.Leases(t.Context())).Leases, 1)
	}
}

// Keys must not be attached to another client's lease with the same ID. The lease of an earlier copy is reused.
func TestKeysAreNotAttachedToAnotherLeaseWithTheSameID(t *testing.T) {
	from, to := cluster(t), cluster(t)
	id := grant(t, from, "leased")
	copyBeside := func(ttl int64) error {
		_, _ = to.Revoke(t.Context(), id) // fails in the first iteration, when the lease does not exist yet
		_, err := pb.NewLeaseClient(to.ActiveConnection()).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: int64(id), TTL: ttl})
		require.NoError(t, err)
		c := &Copier{From: from, To: to}
		defer c.Close()
		_, err = c.Copy(t.Context(), nil)
		return err
	}
	require.ErrorContains(t, copyBeside(60), "a TTL of 60 s instead of 600 s")
	require.ErrorContains(t, copyBeside(6000), "a TTL of 6000 s instead of 600 s")
	require.NoError(t, copyBeside(600))
}

// etcd grants TTLs of up to 285 years, which exceeds Trivet's limit.
func TestHandOverSkipsAKeylessLeaseWhoseTTLExceedsTheLimit(t *testing.T) {
	from, to := cluster(t), cluster(t)
	long, short := grant(t, from), grant(t, from)
	from.Lease = told{from.Lease, func(r *clientv3.LeaseTimeToLiveResponse) {
		if r.ID == long {
			r.GrantedTTL = 9_000_000_000
		}
	}}
	c := &Copier{From: from, To: to}
	defer c.Close()
	copyAll(t, c)
	skipped, err := c.HandOver(t.Context())
	require.NoError(t, err)
	require.Equal(t, []clientv3.LeaseID{long}, skipped)
	all, err := to.Leases(t.Context())
	require.NoError(t, err)
	require.Equal(t, []clientv3.LeaseStatus{{ID: short}}, all.Leases)
}

func TestAKeylessLeaseThatExpiresAtTheHandOverIsNotGranted(t *testing.T) {
	from, to := cluster(t), cluster(t)
	grant(t, from)
	from.Lease = told{from.Lease, func(r *clientv3.LeaseTimeToLiveResponse) { r.TTL = -1 }}
	c := &Copier{From: from, To: to}
	defer c.Close()
	copyAll(t, c)
	grants := &grantsSeen{Lease: to.Lease}
	to.Lease = grants
	handOver(t, c)
	require.Zero(t, grants.n.Load())
}

// grantsSeen counts granted leases by counting the keep-alives, one of which follows each grant.
type grantsSeen struct {
	clientv3.Lease
	n atomic.Int32
}

func (g *grantsSeen) KeepAlive(ctx context.Context, id clientv3.LeaseID) (<-chan *clientv3.LeaseKeepAliveResponse, error) {
	g.n.Add(1)
	return g.Lease.KeepAlive(ctx, id)
}

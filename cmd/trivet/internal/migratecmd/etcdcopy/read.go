package etcdcopy

import (
	"cmp"
	"context"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Pages are large because, for every page, etcd counts all keys in the requested range.
const (
	maxPageKeys = 10_000
	pageBytes   = 8 << 20 // a target rather than a limit, because the sizes of the next values are unknown
)

// keyRange returns the bounds of the keys to copy.
func (c *Copier) keyRange() (start string, end clientv3.OpOption) {
	return cmp.Or(c.Prefix, "\x00"), clientv3.WithRange(clientv3.GetPrefixRangeEnd(c.Prefix))
}

func get(ctx context.Context, cluster *clientv3.Client, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	return retry(ctx, func(ctx context.Context) (*clientv3.GetResponse, error) { return cluster.Get(ctx, key, opts...) })
}

// SourceRevision returns the source's current revision. It may be called concurrently with other methods.
func (c *Copier) SourceRevision(ctx context.Context) (int64, error) {
	start, _ := c.keyRange()
	r, err := get(ctx, c.From, start, clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return r.Header.Revision, nil
}

// DestinationKeys returns the number of keys with the prefix in the destination.
func (c *Copier) DestinationKeys(ctx context.Context) (int64, error) {
	start, end := c.keyRange()
	r, err := get(ctx, c.To, start, end, clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return r.Count, nil
}

// scanner reads a range in key order.
type scanner struct {
	cluster  *clientv3.Client
	revision int64  // zero reads each page at the latest revision
	next     string // start of the next page; empty after the last
	end      clientv3.OpOption
	known    []string // sorted keys that probably exist; they only determine where pages end
	limit    int
	page     []*mvccpb.KeyValue // the keys that have not been consumed
}

func (c *Copier) scan(cluster *clientv3.Client, revision int64, known []string) *scanner {
	start, end := c.keyRange()
	return &scanner{cluster: cluster, revision: revision, next: start, end: end, known: known, limit: maxBatchOps}
}

// fill reads the next page if the current one is consumed. The page stays empty only at the end of the range.
func (s *scanner) fill(ctx context.Context) error {
	for len(s.page) == 0 && s.next != "" {
		// End the range at a known key, because etcd counts the whole range, so requesting the remainder each
		// time takes quadratic time. The ranges are contiguous, so they also cover unknown keys.
		end, next := s.end, ""
		if i, _ := slices.BinarySearch(s.known, s.next); i+s.limit < len(s.known) {
			next = s.known[i+s.limit]
			end = clientv3.WithRange(next)
		}
		r, err := get(ctx, s.cluster, s.next, end, clientv3.WithRev(s.revision), clientv3.WithLimit(int64(s.limit)))
		if err != nil {
			return err
		}
		s.page, s.next = r.Kvs, next
		if n := len(r.Kvs); n > 0 {
			size := 0
			for _, kv := range r.Kvs {
				size += len(kv.Key) + len(kv.Value)
			}
			s.limit = max(1, min(maxPageKeys, pageBytes/(size/n)))
			if r.More {
				s.next = string(r.Kvs[n-1].Key) + "\x00"
			}
		}
	}
	return nil
}

func (s *scanner) pop() *mvccpb.KeyValue {
	kv := s.page[0]
	s.page = s.page[1:]
	return kv
}

// fetch returns the latest version of each entry's key in the source, or nil for a key that no longer exists.
func (c *Copier) fetch(ctx context.Context, entries []entry) ([]*mvccpb.KeyValue, error) {
	ops := make([]clientv3.Op, len(entries))
	for i, e := range entries {
		ops[i] = clientv3.OpGet(e.key)
	}
	kvs := make([]*mvccpb.KeyValue, len(entries))
	if r, err := commit(ctx, c.From, ops); err == nil {
		for i, response := range r.Responses {
			kvs[i] = cmp.Or(response.GetResponseRange().GetKvs()...)
		}
		return kvs, nil
	}
	// The source may reject the transaction, for example because of a low --max-txn-ops.
	for i, e := range entries {
		r, err := get(ctx, c.From, e.key)
		if err != nil {
			return nil, err
		}
		kvs[i] = cmp.Or(r.Kvs...)
	}
	return kvs, nil
}

package etcdapi

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"trivet/internal/access"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// Range reads a key or a range of keys.
func (s *Server) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := checkRange(r); err != nil {
		return nil, err
	}
	caller, err := s.caller(ctx)
	if err != nil {
		return nil, err
	}
	var resp *pb.RangeResponse
	check := func(t *access.Token) *trivetpb.Problem { return mayRange(t, r.Key, r.RangeEnd) }
	err = s.read(ctx, caller, check, keysToExpireFirst(r), r.Serializable, func() (err error) {
		if len(r.RangeEnd) == 0 && r.Revision <= 0 && !filtered(r) {
			resp = s.getOne(r)
			return nil
		}
		resp, err = s.rangeNow(ctx, r)
		return err
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// mayRange checks that the token may read the key or range.
func mayRange(t *access.Token, key, end []byte) *trivetpb.Problem {
	if len(end) == 0 {
		return t.One(access.Keys, key, access.Read)
	}
	return t.Range(keyRange(key, end), access.Read)
}

func checkRange(r *pb.RangeRequest) error {
	switch {
	case len(r.GetKey()) == 0:
		return rpctypes.ErrGRPCEmptyKey
	case pb.RangeRequest_SortOrder_name[int32(r.SortOrder)] == "", pb.RangeRequest_SortTarget_name[int32(r.SortTarget)] == "":
		return rpctypes.ErrGRPCInvalidSortOption
	}
	return nil
}

// filtered reports whether the request filters keys by revision.
func filtered(r *pb.RangeRequest) bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

// inOrder reports whether etcd applies the limit in key order. It also does so when a sort target is given
// without a sort order, and then sorts only the selected keys.
func inOrder(r *pb.RangeRequest) bool {
	return r.SortOrder == pb.RangeRequest_NONE || r.SortTarget == pb.RangeRequest_KEY && r.SortOrder == pb.RangeRequest_ASCEND
}

// getOne reads a single key at the current revision.
func (s *Server) getOne(r *pb.RangeRequest) *pb.RangeResponse {
	item, found, revision := s.node.Store().Get(r.Key)
	resp := &pb.RangeResponse{Header: s.header(revision)}
	if !found {
		return resp
	}
	resp.Count = 1
	if !r.CountOnly {
		resp.Kvs = []*mvccpb.KeyValue{kvOf(item)}
		applyKeysOnly(r, resp.Kvs)
	}
	return resp
}

// applyKeysOnly clears the fields that a keys-only response omits.
func applyKeysOnly(r *pb.RangeRequest, kvs []*mvccpb.KeyValue) {
	if !r.KeysOnly {
		return
	}
	for _, kv := range kvs {
		kv.Value = nil
		if r.SortTarget != pb.RangeRequest_VALUE { // etcd serves keys-only reads from its index, which has no leases
			kv.Lease = 0
		}
	}
}

// rangeNow reads a range from the local store.
func (s *Server) rangeNow(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	now := s.node.Store().Revision() // read before the view, so that the header is never newer than the data
	v, err := s.node.Store().View(uint64(max(r.Revision, 0)))
	if err != nil {
		return nil, errorOf(ctx, s.gate.Problem(err, false))
	}
	defer v.Close()
	if r.Revision <= 0 {
		now = v.Revision()
	}
	resp := &pb.RangeResponse{Header: s.header(max(now, v.Revision()))}
	keys := keyRange(r.Key, r.RangeEnd)
	if r.CountOnly {
		resp.Count = int64(v.Count(keys))
		return resp, nil
	}
	limit := max(r.Limit, 0)
	cut := limit > 0 && inOrder(r) && !filtered(r) // the scan can stop at the limit
	capacity := int64(16)
	if cut {
		capacity = min(limit, 1000)
	}
	resp.Kvs = make([]*mvccpb.KeyValue, 0, capacity)
	size, scanned := 0, 0 // scanned excludes the values, which alias the store until they are encoded
	for item := range v.Range(keys, store.RangeOptions{}) {
		if cut && int64(len(resp.Kvs)) > limit {
			break
		}
		if (resp.Count+int64(len(resp.Kvs)))%1024 == 1023 && ctx.Err() != nil {
			return nil, contextError(ctx)
		}
		if !passesRevisionFilters(r, int64(item.ModRevision), int64(item.CreateRevision)) {
			resp.Count++
			continue
		}
		if size += len(item.Key) + len(item.Value) + 32; size > s.cfg.MaxAnswerBytes {
			return nil, status.Errorf(codes.ResourceExhausted, "etcdserver: range response exceeds %d bytes: set a limit and paginate", s.cfg.MaxAnswerBytes)
		}
		if scanned += kvBytes + len(item.Key); len(resp.Kvs)%1024 == 1023 && !callOf(ctx).tryReserve(scanned) {
			return nil, needMemory(2 * scanned)
		}
		resp.Kvs = append(resp.Kvs, kvOf(item))
	}
	if resp.Count += int64(len(resp.Kvs)); cut && int64(len(resp.Kvs)) > limit {
		resp.Count = int64(v.Count(keys))
	}
	finish(r, resp)
	if err := reserveOrRetry(ctx, scanned+proto.Size(resp)); err != nil {
		return nil, err
	}
	return resp, nil
}

// passesRevisionFilters reports whether an item passes the request's revision filters.
func passesRevisionFilters(r *pb.RangeRequest, mod, create int64) bool {
	return (r.MaxModRevision == 0 || mod <= r.MaxModRevision) && mod >= r.MinModRevision &&
		(r.MaxCreateRevision == 0 || create <= r.MaxCreateRevision) && create >= r.MinCreateRevision
}

// finish applies the request's sort order, limit and keys-only option to the response.
func finish(r *pb.RangeRequest, resp *pb.RangeResponse) {
	order(r, resp.Kvs)
	if r.Limit > 0 && int64(len(resp.Kvs)) > r.Limit {
		resp.Kvs, resp.More = resp.Kvs[:r.Limit], true
	}
	applyKeysOnly(r, resp.Kvs)
}

// order sorts kvs as r requests. On entry, kvs must be in key order.
func order(r *pb.RangeRequest, kvs []*mvccpb.KeyValue) {
	if r.SortTarget == pb.RangeRequest_KEY && r.SortOrder != pb.RangeRequest_DESCEND {
		return
	}
	slices.SortStableFunc(kvs, func(a, b *mvccpb.KeyValue) int {
		if r.SortOrder == pb.RangeRequest_DESCEND {
			a, b = b, a
		}
		switch r.SortTarget {
		case pb.RangeRequest_VERSION:
			return cmp.Compare(a.Version, b.Version)
		case pb.RangeRequest_CREATE:
			return cmp.Compare(a.CreateRevision, b.CreateRevision)
		case pb.RangeRequest_MOD:
			return cmp.Compare(a.ModRevision, b.ModRevision)
		case pb.RangeRequest_VALUE:
			return bytes.Compare(a.Value, b.Value)
		}
		return bytes.Compare(a.Key, b.Key)
	})
}

// streamBytes is the approximate size of each RangeStream response.
const streamBytes = 1 << 20

// RangeStream returns a range in several responses, all at the same revision.
func (s *Server) RangeStream(r *pb.RangeRequest, stream grpc.ServerStreamingServer[pb.RangeStreamResponse]) error {
	switch {
	case checkRange(r) != nil:
		return checkRange(r)
	case !inOrder(r):
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	case filtered(r):
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	ctx := stream.Context()
	check := func(t *access.Token) *trivetpb.Problem { return mayRange(t, r.Key, r.RangeEnd) }
	caller, err := s.caller(ctx)
	if err == nil {
		err = s.authorize(ctx, caller, check)
	}
	if err == nil {
		err = s.awaitRead(ctx, keysToExpireFirst(r), r.Serializable)
	}
	if err != nil {
		return err
	}
	now, revision, keys, sent := s.node.Store().Revision(), uint64(max(r.Revision, 0)), keyRange(r.Key, r.RangeEnd), int64(0)
	for {
		if err := callOf(ctx).reserve(ctx, 3*streamBytes); err != nil {
			return err
		}
		// Use a new view for each part, so that a slow client does not pin the history.
		v, err := s.node.Store().View(revision)
		if err != nil {
			return errorOf(ctx, s.gate.Problem(err, false))
		}
		if revision == 0 {
			revision = v.Revision()
			now = max(now, revision)
		}
		part, done := &pb.RangeResponse{}, true
		if !r.CountOnly {
			done = readPart(v, r, keys, &sent, part)
		}
		if done {
			part.Header, part.Count = s.header(now), int64(v.Count(keyRange(r.Key, r.RangeEnd)))
		}
		v.Close()
		if err := s.authorize(ctx, caller, check); err != nil {
			return err
		}
		if err := stream.Send(&pb.RangeStreamResponse{RangeResponse: part}); err != nil || done {
			return err
		}
	}
}

// readPart reads about streamBytes of the range into part and advances keys. It reports whether the request is
// complete.
func readPart(v *store.View, r *pb.RangeRequest, keys *trivetpb.KeyRange, sent *int64, part *pb.RangeResponse) (done bool) {
	size := 0
	defer func() {
		order(r, part.Kvs) // etcd also sorts each part separately
		applyKeysOnly(r, part.Kvs)
	}()
	for item := range v.Range(keys, store.RangeOptions{}) {
		switch {
		case r.Limit > 0 && *sent == r.Limit:
			part.More = true
			return true
		case size >= streamBytes || len(part.Kvs)*kvBytes >= streamBytes:
			keys.Start = []byte(item.Key)
			return false
		}
		*sent++
		part.Kvs = append(part.Kvs, kvOf(item))
		size += len(item.Key) + len(item.Value)
	}
	return true
}

// keysToExpireFirst returns the keys whose pending expiry must be applied before r is read. It returns nil for
// a read at a given revision, because expiry cannot change the result of such a read.
func keysToExpireFirst(r *pb.RangeRequest) *trivetpb.Op {
	if r.Revision > 0 {
		return nil
	}
	return gate.Reading(keyRange(r.Key, r.RangeEnd))
}

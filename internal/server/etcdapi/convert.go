package etcdapi

import (
	"hash/fnv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// idOf returns the numeric etcd ID of a cluster or member. It uses 63 bits because some clients parse it as a
// signed integer.
func idOf(name string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(name))
	return h.Sum64() >> 1
}

// header returns a response header for the given revision.
func (s *Server) header(revision uint64) *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: idOf(s.node.ClusterID()), MemberId: s.member, RaftTerm: s.node.Term(), Revision: int64(revision)}
}

// headerNow returns a response header for the current revision.
func (s *Server) headerNow() *pb.ResponseHeader { return s.header(s.node.Store().Revision()) }

func kvOf(i store.Item) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{
		Key: []byte(i.Key), Value: i.Value, CreateRevision: int64(i.CreateRevision), ModRevision: int64(i.ModRevision),
		Version: int64(i.Version), Lease: int64(i.Lease),
	}
}

// kvOfItem is kvOf for an item in a result; nil stays nil.
func kvOfItem(i *trivetpb.Item) *mvccpb.KeyValue {
	if i == nil {
		return nil
	}
	return &mvccpb.KeyValue{
		Key: i.Key, Value: i.Value, CreateRevision: int64(i.CreateRevision), ModRevision: int64(i.ModRevision),
		Version: int64(i.Version), Lease: int64(i.Lease),
	}
}

func kvsOfItems(items []*trivetpb.Item) []*mvccpb.KeyValue {
	kvs := make([]*mvccpb.KeyValue, len(items))
	for i, item := range items {
		kvs[i] = kvOfItem(item)
	}
	return kvs
}

// keyRange returns the range [key, end). As in etcd, an end of "\0" means no upper bound, and an empty end
// selects only key.
func keyRange(key, end []byte) *trivetpb.KeyRange {
	switch {
	case len(end) == 0:
		return &trivetpb.KeyRange{Start: key, End: append(key[:len(key):len(key)], 0)}
	case len(end) == 1 && end[0] == 0:
		return &trivetpb.KeyRange{Start: key}
	}
	return &trivetpb.KeyRange{Start: key, End: end}
}

package etcdapi

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"trivet/internal/trivetpb"
)

// appendCompare translates an etcd comparison and appends it to all. etcd treats a range that contains no keys
// as one missing key: its numeric fields are 0, and every comparison of its value is false.
func appendCompare(all []*trivetpb.Compare, c *pb.Compare) []*trivetpb.Compare {
	one := &trivetpb.Compare{OrMissing: len(c.RangeEnd) > 0}
	if len(c.RangeEnd) == 0 {
		one.Key = c.Key
	} else {
		one.Range = keyRange(c.Key, c.RangeEnd)
	}
	relation, known := relations[c.Result]
	number := int64(0)
	switch c.Target {
	case pb.Compare_VALUE:
		one.Target, one.Relation, one.Value = trivetpb.Compare_VALUE, relation, c.GetValue()
		if known && c.Result != pb.Compare_NOT_EQUAL {
			return append(all, one) // already false for a missing key, as in etcd
		}
		exists := &trivetpb.Compare{Key: one.Key, Range: one.Range, OrMissing: one.OrMissing, Target: trivetpb.Compare_VERSION, Relation: trivetpb.Compare_GREATER}
		if !known {
			return append(all, exists)
		}
		return append(all, one, exists)
	case pb.Compare_VERSION:
		one.Target, number = trivetpb.Compare_VERSION, c.GetVersion()
	case pb.Compare_CREATE:
		one.Target, number = trivetpb.Compare_CREATE_REVISION, c.GetCreateRevision()
	case pb.Compare_MOD:
		one.Target, number = trivetpb.Compare_MOD_REVISION, c.GetModRevision()
	case pb.Compare_LEASE:
		one.Target, number = trivetpb.Compare_LEASE, c.GetLease()
	default: // etcd compares an unknown target as equal
		return append(all, constant(one, c.Result == pb.Compare_EQUAL || !known))
	}
	switch {
	case !known:
		return append(all, constant(one, true))
	case c.Target == pb.Compare_LEASE && (c.Result == pb.Compare_EQUAL || c.Result == pb.Compare_NOT_EQUAL): // etcd's lease IDs may be negative, so compare the bits
	case number < 0: // a negative number is less than any stored value
		return append(all, constant(one, c.Result == pb.Compare_GREATER || c.Result == pb.Compare_NOT_EQUAL))
	}
	one.Relation, one.Number = relation, uint64(number)
	return append(all, one)
}

var relations = map[pb.Compare_CompareResult]trivetpb.Compare_Relation{
	pb.Compare_EQUAL: trivetpb.Compare_EQUAL, pb.Compare_NOT_EQUAL: trivetpb.Compare_NOT_EQUAL,
	pb.Compare_LESS: trivetpb.Compare_LESS, pb.Compare_GREATER: trivetpb.Compare_GREATER,
}

// constant turns c into a comparison with a fixed result.
func constant(c *trivetpb.Compare, holds bool) *trivetpb.Compare {
	c.Target, c.Relation, c.Number = trivetpb.Compare_VERSION, trivetpb.Compare_LESS, 0
	if holds {
		c.Relation = trivetpb.Compare_GREATER_OR_EQUAL
	}
	return c
}

package encode

import (
	"encoding/json"
	"slices"

	"trivet/httpapi/internal/request"
	"trivet/httpapi/internal/strictjson"
	"trivet/store"
)

// PoolDetails is a pool with its instances, partition owners and followers.
type PoolDetails struct {
	Info      store.PoolInfo
	Instances []store.InstanceInfo
	Owned     []store.OwnershipInfo
	Followers []Follower
}

// appendPool appends the fields of a pool.
func appendPool(b []byte, p *store.PoolInfo) []byte {
	b = AppendText(b, "name", p.Name)
	b = AppendNumber(b, `,"partitions":`, uint64(p.Partitions))
	b = AppendDuration(b, `,"ttl":`, p.TTLMS)
	b = AppendNumber(b, `,"moves":`, uint64(p.Moves))
	b = AppendDuration(b, `,"settle":`, p.SettleMS)
	b = AppendDuration(b, `,"handover":`, p.HandoverMS)
	b = AppendNumber(b, `,"instance_count":`, uint64(p.Instances))
	b = AppendNumber(b, `,"draining":`, uint64(p.Draining))
	b = AppendNumber(b, `,"owned":`, uint64(p.Owned))
	b = AppendNumber(b, `,"releasing":`, uint64(p.Releasing))
	if p.BalanceMS > 0 {
		b = AppendDuration(b, `,"balance_in":`, p.BalanceMS)
	}
	return b
}

// appendInstance appends the fields that every response about an instance has.
func appendInstance(b []byte, in *store.InstanceInfo) []byte {
	b = AppendText(b, "id", in.ID)
	b = AppendText(append(b, ','), "address", in.Address)
	b = AppendNumber(b, `,"weight":`, uint64(in.Weight))
	b = AppendText(append(b, ','), "zone", in.Zone)
	b = AppendText(append(b, ','), "state", string(in.State))
	b = AppendNumber(b, `,"token":`, in.Token)
	return AppendNumber(b, `,"lease":`, in.Lease)
}

// appendMember appends an instance as an element of its pool's list.
func appendMember(b []byte, in *store.InstanceInfo) []byte {
	b = appendInstance(append(b, '{'), in)
	b = AppendDuration(b, `,"remaining":`, in.RemainingMS)
	b = AppendNumber(b, `,"owned":`, uint64(in.Partitions))
	return append(AppendNumber(b, `,"releasing":`, uint64(in.Releasing)), '}')
}

// appendOwnership appends the token and the state of an ownership.
func appendOwnership(b []byte, o *store.OwnershipInfo) []byte {
	b = AppendNumber(b, `"token":`, o.Token)
	if !o.Releasing {
		return append(b, `,"state":"owned"`...)
	}
	return AppendDuration(append(b, `,"state":"releasing"`...), `,"remaining":`, o.RemainingMS)
}

// Pool encodes the settings and counts of a pool.
func Pool(info *store.PoolInfo) []byte {
	b := appendPool([]byte{'{'}, info)
	return append(b, '}', '\n')
}

// Pools writes a list of pools.
func (w *Writer) Pools(revision uint64, pools []store.PoolInfo) {
	w.Buf.B = AppendNumber(w.Buf.B, `{"revision":`, revision)
	w.Buf.B = append(w.Buf.B, `,"pools":`...)
	w.appendArray(len(pools), func(b []byte, i int) []byte { return append(appendPool(append(b, '{'), &pools[i]), '}') })
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

// Pool writes a pool with its instances, owners and followers.
func (w *Writer) Pool(pool *PoolDetails) {
	w.Buf.B = appendPool(append(w.Buf.B, '{'), &pool.Info)
	w.Buf.B = append(w.Buf.B, `,"instances":`...)
	w.appendArray(len(pool.Instances), func(b []byte, i int) []byte { return appendMember(b, &pool.Instances[i]) })
	w.Buf.B = append(w.Buf.B, `,"owners":`...)
	w.appendArray(len(pool.Owned), func(b []byte, i int) []byte {
		o := &pool.Owned[i]
		b = AppendNumber(b, `{"partition":`, uint64(o.Partition))
		b = AppendText(append(b, ','), "owner", o.Owner)
		return append(appendOwnership(append(b, ','), o), '}')
	})
	w.Buf.B = append(w.Buf.B, `,"followers":`...)
	w.appendArray(len(pool.Followers), func(b []byte, i int) []byte { return appendFollower(b, &pool.Followers[i]) })
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

// Owner encodes the owner of a partition.
func Owner(partition uint64, owned *store.OwnershipInfo, address string) []byte {
	b := AppendNumber(nil, `{"partition":`, partition)
	b = AppendText(append(b, ','), "instance", owned.Owner)
	b = AppendText(append(b, ','), "address", address)
	b = appendOwnership(append(b, ','), owned)
	return append(b, '}', '\n')
}

// Targets writes a pool's instances in the format of Prometheus' http_sd.
func (w *Writer) Targets(name string, instances []store.InstanceInfo) {
	w.appendArray(len(instances), func(b []byte, i int) []byte {
		in := &instances[i]
		b = append(strictjson.AppendString(append(b, `{"targets":[`...), in.Address), `],"labels":{`...)
		b = AppendText(b, "__meta_trivet_pool", name)
		b = AppendText(append(b, ','), "__meta_trivet_instance", in.ID)
		b = AppendText(append(b, ','), "__meta_trivet_zone", in.Zone)
		b = AppendText(append(b, ','), "__meta_trivet_state", string(in.State))
		return append(b, '}', '}')
	})
	w.Buf.B = append(w.Buf.B, '\n')
}

// Follower is the ID and the latest report of a pool's follower, such as a load balancer.
type Follower struct {
	ID string
	request.FollowerReport
}

// Latest returns the latest revision that the follower has applied to its routing.
func (f *Follower) Latest() uint64 { return max(f.Revision, f.Applied) }

// Finished reports whether the follower has no more requests in flight to an instance that was drained at the
// revision.
func (f *Follower) Finished(instance string, revision uint64) bool {
	return f.Revision >= revision || f.Applied >= revision && !slices.Contains(f.Busy, instance)
}

// appendFollower appends a follower as an element of its pool's list.
func appendFollower(b []byte, f *Follower) []byte {
	b = AppendText(append(b, '{'), "id", f.ID)
	b = AppendNumber(b, `,"revision":`, f.Latest())
	if len(f.Down) > 0 {
		down, _ := json.Marshal(f.Down) // strings always encode
		b = append(append(b, `,"down":`...), down...)
	}
	return append(b, '}')
}

// Instance writes an instance and what it owns, given the pool's number of partitions.
func (w *Writer) Instance(in *store.InstanceInfo, owned []store.OwnershipInfo, partitions int) {
	b := appendInstance(append(w.Buf.B, '{'), in)
	b = AppendDuration(b, `,"ttl":`, in.TTLMS)
	b = AppendDuration(b, `,"handover":`, in.HandoverMS)
	b = AppendNumber(b, `,"partition_count":`, uint64(partitions))
	w.Buf.B = append(b, `,"partitions":`...)
	w.appendArray(len(owned), func(b []byte, i int) []byte {
		b = AppendNumber(b, `{"partition":`, uint64(owned[i].Partition))
		return append(appendOwnership(append(b, ','), &owned[i]), '}')
	})
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

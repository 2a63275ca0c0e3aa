package encode

import (
	"slices"

	"trivet/httpapi/internal/request"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/apijson"
	"trivet/store"
)

// PoolDetails is a pool with its instances, partition owners and followers.
type PoolDetails struct {
	Info      store.PoolInfo
	Instances []store.InstanceInfo
	Owned     []store.OwnershipInfo
	Followers []Follower
}

// Pool returns the settings and counts of a pool.
func Pool(p store.PoolInfo) apijson.Pool {
	return apijson.Pool{
		Name: p.Name, Partitions: p.Partitions, TTL: apijson.Milliseconds(p.TTLMS), Moves: p.Moves,
		Settle: apijson.Milliseconds(p.SettleMS), Handover: apijson.Milliseconds(p.HandoverMS), BalanceIn: apijson.Milliseconds(p.BalanceMS),
		InstanceCount: p.Instances, Draining: p.Draining, Owned: p.Owned, Releasing: p.Releasing,
	}
}

func instance(in store.InstanceInfo) apijson.Instance {
	return apijson.Instance{ID: in.ID, Address: in.Address, Weight: in.Weight, Zone: in.Zone, State: string(in.State), Token: in.Token, Lease: in.Lease}
}

func ownership(o store.OwnershipInfo, owner string) apijson.Ownership {
	return apijson.NewOwnership(o.Partition, owner, o.Token, o.Releasing, apijson.Milliseconds(o.RemainingMS))
}

// Pools writes a list of pools.
func (w *Writer) Pools(revision uint64, pools []store.PoolInfo) {
	w.document(apijson.Pools{Revision: revision, Pools: apijson.ListOf(pools, Pool)})
}

// Pool writes a pool with its instances, owners and followers.
func (w *Writer) Pool(pool *PoolDetails) {
	w.document(apijson.PoolStatus{
		Pool: Pool(pool.Info),
		Instances: apijson.ListOf(pool.Instances, func(in store.InstanceInfo) apijson.ListedInstance {
			return apijson.ListedInstance{Instance: instance(in), Remaining: apijson.Milliseconds(in.RemainingMS), Owned: in.Partitions, Releasing: in.Releasing}
		}),
		Owners: apijson.ListOf(pool.Owned, func(o store.OwnershipInfo) apijson.Ownership { return ownership(o, o.Owner) }),
		Followers: apijson.ListOf(pool.Followers, func(f Follower) apijson.Follower {
			return apijson.Follower{ID: f.ID, Revision: f.Latest(), Down: f.Down}
		}),
	})
}

// Owner returns the owner of a partition.
func Owner(partition uint64, owned store.OwnershipInfo, address string) apijson.Ownership {
	o := ownership(owned, "")
	o.Partition, o.Instance, o.Address = int(partition), owned.Owner, &address
	return o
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

// Instance writes an instance and what it owns, given the pool's number of partitions.
func (w *Writer) Instance(in *store.InstanceInfo, owned []store.OwnershipInfo, partitions int) {
	w.document(apijson.InstanceStatus{
		Instance: instance(*in), TTL: apijson.Milliseconds(in.TTLMS), Handover: apijson.Milliseconds(in.HandoverMS), PartitionCount: partitions,
		Partitions: apijson.ListOf(owned, func(o store.OwnershipInfo) apijson.Ownership { return ownership(o, "") }),
	})
}

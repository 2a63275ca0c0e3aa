package store

import (
	"cmp"
	"slices"

	"trivet/store/internal/partitions"
)

// PoolInfo holds a pool's settings and current counts.
type PoolInfo struct {
	Name string
	PoolSettings
	// Instances is the number of instances, Draining how many of them are leaving.
	Instances, Draining int
	// Owned is how many partitions have an owner, Releasing how many of them the owner was asked to
	// release.
	Owned, Releasing int
	// Late is the number of releasing partitions that have used more than half of the handover time.
	Late int
	// Granted counts the partition assignments since the state was loaded.
	Granted uint64
	// BalanceMS is the time until the pool is balanced, 0 if that is not planned.
	BalanceMS uint64
}

// PoolSettings are a pool's settings.
type PoolSettings struct {
	// Partitions is the number of partitions. It never changes.
	Partitions int
	// TTLMS is how long an instance counts as alive after it was last heard from. A change of this
	// or of HandoverMS affects only instances that join later.
	TTLMS uint64
	// Moves is how many partitions may be moving at the same time to balance the pool. Those of
	// instances that drain are not counted.
	Moves int
	// SettleMS is how long the pool waits after an instance has joined before it balances.
	SettleMS uint64
	// HandoverMS is how long an owner may take to release a partition that it is asked for.
	HandoverMS uint64
}

// InstanceInfo is an instance of a pool.
type InstanceInfo struct {
	ID, Address, Zone string
	Weight            int
	// Token is greater than that of all instances that joined before. Lease is the instance's
	// lease, which ends after RemainingMS, or TTLMS after its next renewal.
	Token, Lease, TTLMS, RemainingMS uint64
	// HandoverMS is how long it may take to release a partition.
	HandoverMS uint64
	State      InstanceState
	// Partitions is how many it owns, Releasing how many of them it was asked to release.
	Partitions, Releasing int
}

// InstanceState is the state of an instance in its pool.
type InstanceState string

const (
	// InstanceReady means that the instance receives requests and partitions.
	InstanceReady InstanceState = "ready"
	// InstanceDraining means that the instance receives neither, but still owns partitions.
	InstanceDraining InstanceState = "draining"
	// InstanceDrained means that the instance has released all its partitions.
	InstanceDrained InstanceState = "drained"
)

// OwnershipInfo is the ownership of a partition.
type OwnershipInfo struct {
	Partition int
	// Owner is the instance's id.
	Owner string
	// Token is new for each ownership, and greater than all before it.
	Token uint64
	// Releasing says that the owner was asked to release it, within RemainingMS.
	Releasing   bool
	RemainingMS uint64
}

// Pools returns all pools, sorted by name.
func (s *Store) Pools() []PoolInfo {
	s.mu.RLock()
	defer s.mu.RUnlock()
	infos := make([]PoolInfo, 0, s.state.pools.len())
	btreeOf(s.state.pools.m).Scan(func(_ string, p *pool) bool {
		infos = append(infos, s.state.poolInfo(p))
		return true
	})
	return infos
}

// Pool returns the pool with this name, and whether there is one.
func (s *Store) Pool(name string) (PoolInfo, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p, ok := s.state.pools.get(name)
	if !ok {
		return PoolInfo{}, false
	}
	return s.state.poolInfo(p), true
}

// PoolSettings returns the settings of a pool, and whether there is one with this name. The cost
// does not depend on the pool's size.
func (s *Store) PoolSettings(name string) (PoolSettings, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p, ok := s.state.pools.get(name)
	if !ok {
		return PoolSettings{}, false
	}
	return p.settings, true
}

func (st *state) poolInfo(p *pool) PoolInfo {
	info := PoolInfo{
		Name: p.name, PoolSettings: p.settings, Instances: btreeOf(p.instances).Len(), Granted: p.run.granted, BalanceMS: st.remaining(p.balanceMS),
	}
	btreeOf(p.instances).Scan(func(_ uint64, in instance) bool {
		if in.draining {
			info.Draining++
		}
		return true
	})
	for _, x := range p.parts {
		if x.Owner != 0 {
			info.Owned++
		}
		if x.DeadlineMS != 0 {
			info.Releasing++
			if owner, _ := btreeOf(p.instances).Get(x.Owner); st.remaining(x.DeadlineMS) < owner.handoverMS/2 {
				info.Late++
			}
		}
	}
	return info
}

// PoolInstances returns the pool's instances, sorted by id, and whether there is such a pool.
func (s *Store) PoolInstances(pool string) ([]InstanceInfo, bool) {
	s.mu.RLock()
	p, ok := s.state.pools.get(pool)
	if !ok {
		s.mu.RUnlock()
		return nil, false
	}
	infos := make([]InstanceInfo, 0, btreeOf(p.instances).Len()) // sorted by token
	btreeOf(p.instances).Scan(func(_ uint64, in instance) bool {
		infos = append(infos, s.state.instanceInfo(in))
		return true
	})
	for _, x := range p.parts {
		i, ok := slices.BinarySearchFunc(infos, x.Owner, func(in InstanceInfo, token uint64) int { return cmp.Compare(in.Token, token) })
		if ok {
			infos[i].count(x)
		}
	}
	s.mu.RUnlock()
	for i := range infos {
		infos[i].finish()
	}
	slices.SortFunc(infos, func(a, b InstanceInfo) int { return cmp.Compare(a.ID, b.ID) })
	return infos, true
}

func (st *state) instanceInfo(in instance) InstanceInfo {
	l, _ := st.leases.get(in.lease)
	info := InstanceInfo{
		ID: in.id, Address: in.address, Zone: in.zone, Weight: int(in.weight),
		Token: in.token, Lease: in.lease, TTLMS: l.ttlMS, RemainingMS: st.remaining(l.deadlineMS), HandoverMS: in.handoverMS, State: in.state(1),
	}
	return info
}

func (in *InstanceInfo) count(x partitions.Ownership) {
	in.Partitions++
	if x.DeadlineMS != 0 {
		in.Releasing++
	}
}

// finish sets the state according to the counts.
func (in *InstanceInfo) finish() {
	if in.State == InstanceDraining && in.Partitions == 0 {
		in.State = InstanceDrained
	}
}

// PoolInstance returns one instance, with the partitions that it owns, and whether there is such a
// pool and instance.
func (s *Store) PoolInstance(pool, id string) (InstanceInfo, []OwnershipInfo, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p, ok := s.state.pools.get(pool)
	if !ok {
		return InstanceInfo{}, nil, false
	}
	token, ok := btreeOf(&p.run.byID).Get(id)
	if !ok {
		return InstanceInfo{}, nil, false
	}
	in, _ := btreeOf(p.instances).Get(token)
	info := s.state.instanceInfo(in)
	var owned []OwnershipInfo
	for i, x := range p.parts {
		if x.Owner == token {
			info.count(x)
			owned = append(owned, s.state.ownership(i, x, id))
		}
	}
	info.finish()
	return info, owned, true
}

func (st *state) ownership(i int, x partitions.Ownership, owner string) OwnershipInfo {
	return OwnershipInfo{
		Partition: i, Owner: owner, Token: x.Token,
		Releasing: x.DeadlineMS != 0, RemainingMS: st.remaining(x.DeadlineMS),
	}
}

// PoolOwnerships returns the partitions of the pool that have an owner, in order, and whether there
// is such a pool.
func (s *Store) PoolOwnerships(pool string) ([]OwnershipInfo, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p, ok := s.state.pools.get(pool)
	if !ok {
		return nil, false
	}
	infos := make([]OwnershipInfo, 0, len(p.parts))
	for i, x := range p.parts {
		if in, owned := btreeOf(p.instances).Get(x.Owner); owned {
			infos = append(infos, s.state.ownership(i, x, in.id))
		}
	}
	return infos, true
}

// PoolOwner returns the ownership of the partition and its owner, without the number of the owner's
// partitions. Both are empty if the partition has no owner. ok is false if there is no such pool or
// partition.
func (s *Store) PoolOwner(pool string, partition int) (owner OwnershipInfo, instance InstanceInfo, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p, ok := s.state.pools.get(pool)
	if !ok || partition < 0 || partition >= len(p.parts) {
		return OwnershipInfo{}, InstanceInfo{}, false
	}
	x := p.parts[partition]
	in, owned := btreeOf(p.instances).Get(x.Owner)
	if !owned {
		return OwnershipInfo{Partition: partition}, InstanceInfo{}, true
	}
	return s.state.ownership(partition, x, in.id), s.state.instanceInfo(in), true
}

// PoolInstanceAt returns the ID of the pool's instance at an address, and whether there is one.
func (s *Store) PoolInstanceAt(pool, address string) (id string, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p, ok := s.state.pools.get(pool)
	if !ok {
		return "", false
	}
	token, _ := btreeOf(&p.run.address).Get(address)
	in, ok := btreeOf(p.instances).Get(token)
	return in.id, ok
}

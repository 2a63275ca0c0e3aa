package pools

import (
	"trivet/store/internal/btrees"
	"trivet/store/internal/ledger"
)

// Audit recomputes the table's derived data, and records its deadlines and every difference. instanceOf returns the
// pool and the instance that a lease names.
func (t *Table) Audit(a *ledger.Audit, instanceOf func(lease uint64) (pool string, token uint64)) {
	instances, partitions := 0, 0
	btrees.Of(t.pools.Map).Scan(func(name string, p *pool) bool {
		p.audit(a, instanceOf)
		byID, _ := btrees.Of(&t.nameByID).Get(p.id)
		a.Equal("the name of a pool's ID", byID, name)
		instances, partitions = instances+btrees.Of(p.instances).Len(), partitions+len(p.parts)
		return true
	})
	a.Equal("the number of instances", t.instances, instances)
	a.Equal("the number of partitions", t.partitions, partitions)
	a.Equal("the share of instances", t.st.Shares[ledger.SharedInstances].Total(), int64(instances))
	a.Equal("the hash of the pools", t.sum, Frozen{t.pools.Map}.Rehash())
	a.Expect(len(t.changed) == 0, "the pools %q were not reconciled", t.changed)
	a.Expect(btrees.FrozenIsCurrent(&t.pools), "the frozen copy of the pools is outdated")
}

func (p *pool) audit(a *ledger.Audit, instanceOf func(lease uint64) (pool string, token uint64)) {
	var sum uint64
	for i, x := range p.parts {
		sum += p.hashOf(i, x)
	}
	btrees.Of(p.instances).Scan(func(token uint64, in instance) bool {
		pool, holder := instanceOf(in.lease)
		a.Expect(pool == p.name && holder == token, "the lease of instance %q of pool %q belongs to token %d of pool %q", in.id, p.name, holder, pool)
		byID, _ := btrees.Of(&p.run.byID).Get(in.id)
		a.Equal("the token of an instance's ID", byID, token)
		byAddress, _ := btrees.Of(&p.run.address).Get(in.address)
		a.Equal("the token of an instance's address", byAddress, token)
		sum += in.hash(p)
		return true
	})
	if p.run.scheduled {
		a.Dues[&p.run.due] = p.run.due.DeadlineMS
	}
	a.Equal("the sum of a pool's partitions and instances", p.sum, sum)
	a.Equal("the hash of a pool", p.hash, p.hashNow())
	a.Equal("the number of a pool's IDs", btrees.Of(&p.run.byID).Len(), btrees.Of(p.instances).Len())
	a.Equal("the number of a pool's addresses", btrees.Of(&p.run.address).Len(), btrees.Of(p.instances).Len())
	a.Expect(!p.run.changed && len(p.run.changedInstances)+len(p.run.parts) == 0, "pool %q has changes that were not published", p.name)
}

// Rehash computes the copy's part of the state hash from scratch.
func (f Frozen) Rehash() (sum uint64) {
	btrees.Of(f.pools).Scan(func(_ string, p *pool) bool { sum += p.hashNow(); return true })
	return sum
}

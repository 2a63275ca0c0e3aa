package pools

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/partitions"
	"trivet/store/internal/validate"
)

// File is what a Loader needs of the snapshot's other records.
type File interface {
	// ClaimToken reports whether a fencing token has been issued, and is not used elsewhere in the file.
	ClaimToken(token uint64) bool
	// BindLease gives a lease to an instance, and reports whether it is a lease of the pool that had none.
	BindLease(lease uint64, pool string, instance uint64) bool
}

// Loader fills a Table from snapshot records. Its Add methods return what is wrong with a record, or "".
type Loader struct {
	t    *Table
	file File
	// pool is the last pool, whose instances may follow. badOwnerPool names a pool with a partition whose owner
	// is not among its instances, if any.
	pool                   *pool
	lastPool, badOwnerPool string
}

// Loader returns a loader for t, which must be empty.
func (t *Table) Loader(file File) *Loader { return &Loader{t: t, file: file} }

// Finish returns the name of a pool with a partition whose owner is not among its instances, or "".
func (in *Loader) Finish() string {
	in.finishPool()
	return in.badOwnerPool
}

// AddPool adds a pool. Its instances follow in the next records.
func (in *Loader) AddPool(m *trivetpb.SnapshotPool) string {
	s := m.GetSettings()
	switch {
	case m == nil || s == nil || validate.HasUnknown(m) || validate.HasUnknown(s):
		return "a pool has an unknown field"
	case in.t.st.Settings.Level < levels.Pools:
		return "a pool requires a higher feature level than the snapshot's"
	case CheckPut(s, ledger.LongestTTL(in.t.st.Settings.Level)) != nil || s.Partitions == 0 || s.TtlMs == 0 || s.Moves == 0 || s.SettleMs == nil || s.HandoverMs == 0:
		return "a pool's settings are invalid"
	case cast.String(s.Name) <= in.lastPool:
		return "the pools are not in the order of their names"
	case len(m.Owners) != int(s.Partitions) || len(m.Tokens) != len(m.Owners) || len(m.Deadlines) != len(m.Owners):
		return "a pool's owners, tokens or deadlines do not match its number of partitions"
	case in.t.pools.Len() >= maxPools || in.t.partitions+len(m.Owners) > maxTotalPartitions:
		return "there are too many pools"
	case !in.file.ClaimToken(m.Id) || !in.t.st.ValidDeadline(m.BalanceMs, MaxSettleMS):
		return "a pool's ID or deadline is invalid"
	}
	p := newPool(cast.String(s.Name), m.Id, poolSettings(s, PoolSettings{}))
	p.balanceMS, p.balancing = m.BalanceMs, m.Balancing
	for i := range p.parts {
		x := partitions.Ownership{Owner: m.Owners[i], Token: m.Tokens[i], DeadlineMS: m.Deadlines[i]}
		switch {
		case x.Owner == 0 && x != (partitions.Ownership{}):
			return "a partition without an owner has a token or a deadline"
		case x.Owner != 0 && !in.file.ClaimToken(x.Token), !in.t.st.ValidDeadline(x.DeadlineMS, MaxHandoverMS):
			return "a partition's token or deadline is invalid"
		}
		p.parts[i] = x
		p.sum += p.hashOf(i, x)
	}
	in.finishPool()
	in.lastPool, in.pool = p.name, p
	in.t.addPool(p)
	return ""
}

// AddInstance adds an instance to the last pool.
func (in *Loader) AddInstance(m *trivetpb.SnapshotInstance) string {
	p := in.pool
	if p == nil || m == nil || validate.HasUnknown(m) {
		return "an instance belongs to no pool, or has an unknown field"
	}
	is := instance{
		id: cast.String(m.Id), address: cast.String(m.Address), zone: cast.String(m.Zone), weight: m.Weight,
		token: m.Token, lease: m.Lease, handoverMS: m.HandoverMs, draining: m.Draining,
	}
	last, _, _ := btrees.Of(p.instances).Max()
	_, sameID := btrees.Of(&p.run.byID).Get(is.id)
	_, sameAddress := btrees.Of(&p.run.address).Get(is.address)
	switch {
	case CheckJoin(&trivetpb.PoolJoin{Pool: cast.Bytes(p.name), Id: m.Id, Address: m.Address, Zone: m.Zone, Weight: m.Weight}) != nil:
		return "an instance's ID, address, weight or zone is invalid"
	case sameID || sameAddress || m.Token <= last || !in.file.ClaimToken(m.Token):
		return "an instance is a duplicate, or is not in the order of tokens"
	case m.HandoverMs < MinHandoverMS || m.HandoverMs > MaxHandoverMS:
		return "an instance's handover is invalid"
	case btrees.Of(p.instances).Len() >= maxPoolInstances || in.t.st.Exceeds(ledger.SharedInstances, 0):
		return "there are too many instances"
	case !in.file.BindLease(m.Lease, p.name, m.Token):
		return "an instance's lease is missing, or does not belong to it"
	}
	in.t.addInstance(p, is)
	return ""
}

// finishPool checks the current pool's owners, once all its instances have been read.
func (in *Loader) finishPool() {
	p := in.pool
	if p == nil {
		return
	}
	for _, x := range p.parts {
		if _, ok := btrees.Of(p.instances).Get(x.Owner); x.Owner != 0 && !ok {
			in.badOwnerPool = p.name
		}
	}
	p.run.changedInstances = nil // the instances' keys are already in the file, and need not be published
	in.t.seal(p)
	in.pool = nil
}

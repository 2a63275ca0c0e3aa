package store

import (
	"slices"

	"trivet/store/internal/partitions"
)

// ready returns the instances that may get more partitions, the oldest first.
func (p *pool) ready() []partitions.Instance {
	all := make([]partitions.Instance, 0, btreeOf(p.instances).Len())
	btreeOf(p.instances).Scan(func(token uint64, in instance) bool {
		if !in.draining {
			all = append(all, partitions.Instance{Token: token, Weight: uint64(in.weight)})
		}
		return true
	})
	return all
}

// assign gives each partition without an owner to an instance that is ready, if there is one.
func (a *applier) assign(p *pool) {
	if !slices.ContainsFunc(p.parts, func(x partitions.Ownership) bool { return x.Owner == 0 }) {
		return
	}
	partitions.Assign(p.parts, p.ready(), func(i int, owner uint64) {
		a.nextToken++
		p.set(i, partitions.Ownership{Owner: owner, Token: a.nextToken})
		p.run.granted++
	})
}

// balance asks instances that have more than their share to release the rest, a few partitions at a time.
func (a *applier) balance(p *pool) {
	release, more := partitions.Release(p.parts, p.ready(), p.settings.Moves)
	for _, i := range release {
		a.requestRelease(p, i)
	}
	p.balancing = more
}

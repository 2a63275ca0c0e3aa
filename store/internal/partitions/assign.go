package partitions

import (
	"cmp"
	"slices"
)

// Ownership records a partition's owner. The zero value means unowned.
type Ownership struct {
	Owner uint64 // the owning instance's token
	Token uint64 // the fencing token
	// DeadlineMS is the deadline for releasing the partition, or 0 if no release was requested.
	DeadlineMS uint64
}

// Instance is a ready instance, which may receive partitions.
type Instance struct {
	Token, Weight uint64
	// have counts the partitions that it owns and is not releasing; quota is its fair share.
	have, quota int
}

// plan sets have and quota for each ready instance. Partitions that are being released count for nobody.
func plan(parts []Ownership, ready []Instance) {
	for _, x := range parts {
		if x.Owner != 0 && x.DeadlineMS == 0 {
			if i, ok := find(ready, x.Owner); ok {
				ready[i].have++
			}
		}
	}
	share(len(parts), ready)
}

func find(all []Instance, token uint64) (int, bool) {
	return slices.BinarySearchFunc(all, token, func(in Instance, token uint64) int { return cmp.Compare(in.Token, token) })
}

// share divides n by weight, rounding down. The remainder goes first to instances that already exceed their
// share, so that rounding moves nothing; then to those with the largest fractions; then to the oldest.
func share(n int, all []Instance) {
	var total uint64
	for _, in := range all {
		total += in.Weight
	}
	if total == 0 {
		return
	}
	left := n
	order := make([]int, len(all))
	for i := range all {
		order[i] = i
		all[i].quota = int(uint64(n) * all[i].Weight / total)
		left -= all[i].quota
	}
	if left == 0 {
		return
	}
	slices.SortFunc(order, func(i, j int) int {
		a, b := &all[i], &all[j]
		return cmp.Or(
			cmp.Compare(b.above(), a.above()),
			cmp.Compare(uint64(n)*b.Weight%total, uint64(n)*a.Weight%total),
			cmp.Compare(i, j),
		)
	})
	for _, i := range order[:left] {
		all[i].quota++
	}
}

// above returns 1 if the instance exceeds its rounded-down share, and 0 otherwise.
func (in *Instance) above() int {
	if in.have > in.quota {
		return 1
	}
	return 0
}

// Assign distributes unowned partitions round-robin among the ready instances that are below their
// share, if any. It takes ownership of ready, which must be sorted by Token. give may modify the
// partition's entry in parts.
func Assign(parts []Ownership, ready []Instance, give func(partition int, instance uint64)) {
	plan(parts, ready)
	lacking := slices.DeleteFunc(ready, func(in Instance) bool { return in.have >= in.quota })
	turn := 0
	for i := range parts {
		if parts[i].Owner != 0 {
			continue
		}
		if len(lacking) == 0 {
			return // no instance is ready: otherwise the shares add up to all partitions
		}
		if turn >= len(lacking) {
			turn = 0
		}
		in := &lacking[turn]
		give(i, in.Token)
		if in.have++; in.have == in.quota {
			lacking = slices.Delete(lacking, turn, turn+1)
		} else {
			turn++
		}
	}
}

// Release selects partitions to reclaim from instances above their share, newest first, since long-held ones
// cost most to move. The moves argument limits how many partitions the ready instances are releasing at once,
// including releases requested earlier; more reports whether that limit left any out. Release takes ownership
// of ready, which must be sorted by Token.
func Release(parts []Ownership, ready []Instance, moves int) (release []int, more bool) {
	plan(parts, ready)
	var over []int
	moving := 0
	for i, x := range parts {
		if x.Owner == 0 {
			continue
		}
		in, ok := find(ready, x.Owner)
		switch {
		case !ok:
		case x.DeadlineMS != 0:
			moving++
		case ready[in].have > ready[in].quota:
			over = append(over, i)
		}
	}
	slices.SortFunc(over, func(i, j int) int { return cmp.Compare(parts[j].Token, parts[i].Token) })
	for _, i := range over {
		in, _ := find(ready, parts[i].Owner)
		if ready[in].have == ready[in].quota {
			continue
		}
		if moving >= moves {
			return release, true
		}
		release = append(release, i)
		ready[in].have--
		moving++
	}
	return release, false
}

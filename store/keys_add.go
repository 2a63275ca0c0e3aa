package store

import (
	"bytes"
	"cmp"
	"strconv"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// add adds op.Delta to the decimal number stored at a key. A missing key counts as 0. An existing key keeps its
// lease. From levels.RealTime, one without a lease gets op's TTL, as a new key does.
func (a *applier) add(op *trivetpb.AddOp, result *trivetpb.Result) *trivetpb.Problem {
	key := cast.String(op.Key)
	c := a.keys.table.Find(key)
	if p := a.writable(key, c); p != nil {
		return p
	}
	old := a.keys.stepped.head(key, c)
	var n int64
	if old.Live() {
		var ok bool
		if n, ok = parseNumber(old.Bytes()); !ok {
			if _, padded := parseNumber(bytes.TrimSpace(old.Bytes())); padded && a.Settings.Level >= levels.DetailUncounted {
				return trivetpb.Problemf(trivetpb.Code_NOT_A_NUMBER, "the key's value is a number with a line break or spaces around it: write it without (printf 5, where echo 5 adds a line break)")
			}
			return trivetpb.Problemf(trivetpb.Code_NOT_A_NUMBER, "the key's value is not the decimal text of a 64-bit integer")
		}
	}
	sum, p := boundedSum(n, op.Delta, op.Min, op.Max)
	if p != nil {
		return p
	}
	id := leaseOf(old)
	if op.TtlMs != 0 && (!old.Live() || id == 0 && a.Settings.Level >= levels.RealTime) {
		id = a.grantKeyTTL(key, lease{ttlMS: op.TtlMs})
	}
	a.writeStep(key, c, strconv.AppendInt(nil, sum, 10), id, old.Evictable())
	out := a.memory.adds.next(a.left)
	out.add.Value = sum
	out.oneof.Add = &out.add
	result.Result = &out.oneof
	return nil
}

// startTTLOfRefused replays a rule that only levels.RealTime has. It is called after an operation has failed with
// OUT_OF_BOUNDS. If that was an addition with a TTL, and its counter has no expiry, the counter gets the TTL all the
// same. A transaction that fails changes nothing.
func (a *applier) startTTLOfRefused(op *trivetpb.Op) {
	add := op.GetAdd()
	if add.GetTtlMs() == 0 || a.Settings.Level < levels.RealTime {
		return
	}
	c := a.keys.table.Find(cast.String(add.Key))
	if v := c.Newest(); v.Live() && v.Lease() == 0 {
		a.write(c.Key(), c, v.Bytes(), a.grantKeyTTL(c.Key(), lease{ttlMS: add.TtlMs}))
		if cmp.Or(a.overQuotas(op), a.overLeases()) != nil {
			a.undo()
		}
	}
}

// boundedSum returns n+delta. The lower bound restricts only decrements and the upper bound only increments, so
// a counter that is outside its bounds can move back within them.
func boundedSum(n, delta int64, lower, upper *int64) (int64, *trivetpb.Problem) {
	var p *trivetpb.Problem
	switch sum := n + delta; {
	case delta > 0 && sum < n, delta < 0 && sum > n:
		return 0, trivetpb.Problemf(trivetpb.Code_OVERFLOW, "%d%+d is out of the range of a 64-bit integer", n, delta)
	case delta < 0 && lower != nil && sum < *lower:
		p = trivetpb.Problemf(trivetpb.Code_OUT_OF_BOUNDS, "%d%+d is below the minimum of %d", n, delta, *lower)
	case delta > 0 && upper != nil && sum > *upper:
		p = trivetpb.Problemf(trivetpb.Code_OUT_OF_BOUNDS, "%d%+d is above the maximum of %d", n, delta, *upper)
	default:
		return sum, nil
	}
	p.Value = n
	return 0, p
}

func checkAdd(op *trivetpb.AddOp, l bounds) *trivetpb.Problem {
	if op.TtlMs != 0 {
		if p := ledger.CheckTTLBetween(op.TtlMs, l.shortestTTL, l.longestTTL); p != nil {
			return p
		}
	}
	if p := checkBounds(op.Min, op.Max); p != nil {
		return p
	}
	return checkKey(op.Key)
}

func checkBounds(lower, upper *int64) *trivetpb.Problem {
	if lower != nil && upper != nil && *lower > *upper {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "min (%d) is greater than max (%d)", *lower, *upper)
	}
	return nil
}

// parseNumber accepts only the canonical form that add writes, which is that of strconv.FormatInt. It rejects
// "007", "+7", "-0" and "7\n", because an add would silently drop their formatting. Redis's INCR does the same.
func parseNumber(b []byte) (int64, bool) {
	if len(b) > len("-9223372036854775808") {
		return 0, false
	}
	n, err := strconv.ParseInt(cast.String(b), 10, 64)
	if err != nil {
		return 0, false
	}
	var text [20]byte
	return n, string(strconv.AppendInt(text[:0], n, 10)) == string(b)
}

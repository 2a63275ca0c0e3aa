package request

import (
	"bytes"
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

const (
	// maxGuards is the largest number of guards on one write.
	maxGuards = store.MaxGuards
	// maxLockName is the longest name of a lock, in bytes.
	maxLockName = store.MaxLockNameBytes
)

// Guards parses the headers Trivet-Guard and Trivet-Owner.
func Guards(h http.Header) ([]*trivetpb.Guard, *trivetpb.Problem) {
	locks, p := parseGuards(h["Trivet-Guard"])
	if p != nil {
		return nil, p
	}
	owned, p := parseOwnerships(h["Trivet-Owner"])
	if p != nil {
		return nil, p
	}
	return MergeGuards(locks, owned)
}

// parseGuards parses the Trivet-Guard headers. Each has one or more guards `<name>=<token>`,
// separated by commas. A name is percent-encoded as in a path, and so are its commas. It may
// contain `=`, because the token follows the last one.
func parseGuards(values []string) ([]*trivetpb.Guard, *trivetpb.Problem) {
	var guards []*trivetpb.Guard
	for _, value := range values {
		for more := true; more; {
			var part string
			part, value, more = strings.Cut(value, ",")
			if len(guards) == maxGuards {
				return nil, tooManyGuards()
			}
			guard, p := parseGuard(strings.Trim(part, " \t"))
			if p != nil {
				return nil, p
			}
			guards = append(guards, guard)
		}
	}
	return guards, checkGuards(guards)
}

func parseGuard(text string) (*trivetpb.Guard, *trivetpb.Problem) {
	at := strings.LastIndexByte(text, '=')
	if at < 0 {
		return nil, Invalid("Trivet-Guard must be a comma-separated list of <name>=<token>")
	}
	for i := range at {
		if text[i] <= ' ' || text[i] > '~' {
			return nil, Invalid("Trivet-Guard: the lock name must be percent-encoded")
		}
	}
	name, err := url.PathUnescape(text[:at])
	if err != nil {
		return nil, Invalid("Trivet-Guard: the lock name has a malformed percent-escape")
	}
	token, ok := ParseDigits(text[at+1:])
	if !ok {
		return nil, Invalid("Trivet-Guard: the token of lock %s is not an integer", strictjson.Shown(name))
	}
	return &trivetpb.Guard{Lock: []byte(name), Token: token}, nil
}

// parseOwnerships parses the Trivet-Owner headers. Each has one or more guards
// `<pool>/<partition>=<token>`, separated by commas.
func parseOwnerships(values []string) ([]*trivetpb.Guard, *trivetpb.Problem) {
	var guards []*trivetpb.Guard
	for _, value := range values {
		for part := range strings.SplitSeq(value, ",") {
			if len(guards) == maxGuards {
				return nil, tooManyGuards()
			}
			guard, p := parseOwnership(strings.Trim(part, " \t"))
			if p != nil {
				return nil, p
			}
			guards = append(guards, guard)
		}
	}
	return guards, checkGuards(guards)
}

func parseOwnership(text string) (*trivetpb.Guard, *trivetpb.Problem) {
	pool, rest, _ := strings.Cut(text, "/")
	number, token, ok := strings.Cut(rest, "=")
	if !ok {
		return nil, Invalid("Trivet-Owner must be a comma-separated list of <pool>/<partition>=<token>")
	}
	if p := CheckPoolName(pool); p != nil {
		return nil, Invalid("Trivet-Owner: %s", p.Detail)
	}
	partition, isNumber := ParseDigits(number)
	if !isNumber || partition >= MaxPartitions {
		return nil, Invalid("Trivet-Owner: the partition of pool %s must be a whole number from 0 to %d", strictjson.Shown(pool), MaxPartitions-1)
	}
	g := &trivetpb.Guard{Pool: []byte(pool), Partition: uint32(partition)}
	if g.Token, ok = ParseDigits(token); !ok {
		return nil, Invalid("Trivet-Owner: the token of partition %d of pool %s is not an integer", partition, strictjson.Shown(pool))
	}
	return g, nil
}

// checkGuards checks the guards of one write and sorts them. Their order has no meaning, so a retry with
// another order must have the same fingerprint.
func checkGuards(guards []*trivetpb.Guard) *trivetpb.Problem {
	if len(guards) == 0 {
		return nil
	}
	if len(guards) > maxGuards {
		return tooManyGuards()
	}
	for _, g := range guards {
		if p := checkGuard(g); p != nil {
			return p
		}
	}
	slices.SortFunc(guards, compareGuards)
	for i := 1; i < len(guards); i++ {
		if compareGuards(guards[i-1], guards[i]) == 0 {
			return Invalid("two guards name %s", guarding(guards[i]))
		}
	}
	return nil
}

// checkGuard checks that a guard names either a lock or a partition of a pool, and has a valid
// token.
func checkGuard(g *trivetpb.Guard) *trivetpb.Problem {
	switch {
	case len(g.GetPool()) == 0 && g.GetPartition() != 0:
		return Invalid("a partition guard must also name the pool")
	case len(g.GetPool()) == 0:
		if p := CheckLockName(g.GetLock()); p != nil {
			return p
		}
	case len(g.Lock) > 0:
		return Invalid("a guard names a lock or a pool, not both")
	case g.Partition >= MaxPartitions:
		return Invalid("a guard has partition %d; the maximum is %d", g.Partition, MaxPartitions-1)
	default:
		if p := CheckPoolName(string(g.Pool)); p != nil {
			return p
		}
	}
	if g.Token == 0 || g.Token > MaxNumber {
		return Invalid("a guard on %s has token %d, it must be from 1 to %d", guarding(g), g.Token, uint64(MaxNumber))
	}
	return nil
}

// guarding describes, for errors, what the guard protects.
func guarding(g *trivetpb.Guard) string {
	if len(g.Pool) > 0 {
		return "partition " + strconv.FormatUint(uint64(g.Partition), 10) + " of pool " + strictjson.Shown(string(g.Pool))
	}
	return "lock " + strictjson.Shown(string(g.Lock))
}

// compareGuards orders guards by the lock or partition that they name, locks first.
func compareGuards(a, b *trivetpb.Guard) int {
	return cmp.Or(bytes.Compare(a.Pool, b.Pool), bytes.Compare(a.Lock, b.Lock), cmp.Compare(a.Partition, b.Partition))
}

// MergeGuards returns the guards of a and b together, and rejects duplicates or too many guards. Both a and b
// must already have passed checkGuards.
func MergeGuards(a, b []*trivetpb.Guard) ([]*trivetpb.Guard, *trivetpb.Problem) {
	switch {
	case len(a) == 0:
		return b, nil
	case len(b) == 0:
		return a, nil
	}
	guards := slices.Concat(a, b)
	return guards, checkGuards(guards)
}

func tooManyGuards() *trivetpb.Problem {
	return Invalid("a write has more than %d guards", maxGuards)
}

// CheckLockName checks the length of a lock's name.
func CheckLockName(name []byte) *trivetpb.Problem {
	switch {
	case len(name) == 0:
		return Invalid("the name of the lock is empty")
	case len(name) > maxLockName:
		return Invalid("the name of the lock has %d bytes; the maximum is %d", len(name), maxLockName)
	}
	return nil
}

// The indexes in guardFields.
const (
	guardLock = iota
	guardLock64
	guardToken
	guardPool
	guardPartition
)

var guardFields = []string{
	guardLock: "lock", guardLock64: "lock64", guardToken: "token", guardPool: "pool", guardPartition: "partition",
}

// decodeGuards decodes the guards of a txn or of an operation in a batch.
func (d *decoder) decodeGuards() ([]*trivetpb.Guard, *strictjson.Error) {
	d.SkipSpace()
	at := d.Pos
	var guards []*trivetpb.Guard
	err := d.Array(func() *strictjson.Error {
		if err := d.countElement(); err != nil {
			return err
		}
		guard, err := d.decodeGuard()
		if err == nil && len(guards) <= maxGuards {
			guards = append(guards, guard)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if p := checkGuards(guards); p != nil {
		d.Pos = at
		return nil, d.Fail("%s", p.Detail)
	}
	return guards, nil
}

func (d *decoder) decodeGuard() (*trivetpb.Guard, *strictjson.Error) {
	d.SkipSpace()
	at := d.Pos
	guard := &trivetpb.Guard{}
	seen, err := d.Object(guardFields, func(place int) (err *strictjson.Error) {
		switch place {
		case guardLock:
			guard.Lock, err = d.bytes(fieldKey)
		case guardLock64:
			guard.Lock, err = d.bytes(fieldKey64)
		case guardToken:
			guard.Token, err = d.Uint(MaxNumber)
		case guardPool:
			guard.Pool, err = d.poolName()
		case guardPartition:
			guard.Partition, err = d.partition()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	wrong := ""
	switch lock := seen & strictjson.Fields(guardLock, guardLock64); {
	case lock != 0 && seen&strictjson.Fields(guardPool, guardPartition) != 0:
		wrong = "a guard names a lock, or a pool and a partition, not both"
	case seen.Has(guardPool) && !seen.Has(guardPartition):
		wrong = "field partition is missing"
	case seen.Has(guardPartition) && !seen.Has(guardPool):
		wrong = "field pool is missing"
	case lock == 0 && !seen.Has(guardPool):
		wrong = "field lock is missing, or pool and partition"
	case lock&(lock-1) != 0:
		wrong = "fields lock and lock64 are mutually exclusive"
	case !seen.Has(guardToken):
		wrong = "field token is missing"
	default:
		return guard, nil
	}
	d.Pos = at
	return nil, d.Fail("%s", wrong)
}

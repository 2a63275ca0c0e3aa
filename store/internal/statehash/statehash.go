// Package statehash has the functions from which every part of the state machine builds its share of the state hash.
// store/apply_hash.go explains that hash. Their results are part of the state, so nothing here may change.
package statehash

import (
	"math/bits"

	"github.com/cespare/xxhash/v2"
)

// Each kind of object has its own tag byte, which separates the hash domains.
const (
	State     = 'S'
	Item      = 'I'
	Evictable = 'E' // an evictable item
	LastRead  = 'e'
	Lease     = 'L'
	RealTime  = 'r'
	Lock      = 'K'
	Waiter    = 'W'
	Session   = 'N'
	Result    = 'A'
	Keyed     = 'D'
	Upload    = 'U'
	Chunk     = 'C'
	Counters  = 'R'
	Owner     = 'O'
	Lineage   = 'G'

	Capacity    = 'c'
	PrefixQuota = 'Q'
	ChildQuota  = 'q'

	APIToken  = 'T'
	HadTokens = 't'

	Index      = 'X'
	IndexEntry = 'x'
	Stale      = 's'

	Pool      = 'P'
	Partition = 'p'
	Instance  = 'i'
)

// Mix hashes a few numbers. kind separates the hash domains.
func Mix(kind byte, numbers ...uint64) uint64 {
	h := uint64(kind)
	for _, n := range numbers {
		h = Scramble(bits.RotateLeft64(h, 23)*GoldenRatio + n)
	}
	return h
}

// GoldenRatio is 2^64 divided by the golden ratio.
const GoldenRatio = 0x9e3779b97f4a7c15

// Scramble is SplitMix64's output function: a bijection in which every bit of the input affects
// every bit of the output.
func Scramble(z uint64) uint64 {
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// OfText hashes a string.
func OfText(s string) uint64 { return xxhash.Sum64String(s) }

// OfOwner covers the token name that owns a lease, session or other object. It is 0 without an owner, as in
// releases that had no tokens.
func OfOwner(id uint64, owner string) uint64 {
	if owner == "" {
		return 0
	}
	return Mix(Owner, id, OfText(owner))
}

package loadcmd

import (
	"encoding/binary"
	"time"

	"trivet/cmd/trivet/internal/kvfile"
)

// spooledNumbers is the number of varints that precede the key and value of a spooled pair.
const spooledNumbers = 9

// The flags of a spooled pair.
const (
	spooledEvictable = 1 << iota
	spooledRealTime
)

// appendPair appends the record of a pair and of its position among the rows.
func appendPair(b []byte, position int64, p kvfile.Pair) []byte {
	var flags, ttlEndMS int64
	if p.Evictable {
		flags |= spooledEvictable
	}
	if p.RealTime {
		flags |= spooledRealTime
	}
	if !p.TTLEnd.IsZero() {
		ttlEndMS = p.TTLEnd.UnixMilli()
	}
	for _, n := range [spooledNumbers]int64{
		position, int64(len(p.Key)), int64(p.Line), int64(p.Lease), int64(p.TTL), ttlEndMS, p.ExpiresAt.Unix(), int64(p.ExpiresAt.Nanosecond()), flags,
	} {
		b = binary.AppendVarint(b, n)
	}
	return append(append(b, p.Key...), p.Value...)
}

// decodePair is the inverse of appendPair, except that a TTL with a known end has run down meanwhile. The pair shares
// the memory of b.
func decodePair(b []byte) (position int64, p kvfile.Pair) {
	var n [spooledNumbers]int64
	for i := range n {
		value, size := binary.Varint(b)
		n[i], b = value, b[size:]
	}
	p = kvfile.Pair{
		Key: b[:n[1]], Value: b[n[1]:], Line: int(n[2]), Lease: uint64(n[3]), TTL: time.Duration(n[4]), ExpiresAt: time.Unix(n[6], n[7]),
		Evictable: n[8]&spooledEvictable != 0, RealTime: n[8]&spooledRealTime != 0,
	}
	if n[5] != 0 {
		p.TTLEnd = time.UnixMilli(n[5])
		p.TTL = max(time.Until(p.TTLEnd).Round(time.Millisecond), kvfile.MinTTL)
	}
	return n[0], p
}

package load

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	mathrand "math/rand/v2"
	"slices"
)

// Value returns n random bytes: nothing on the way can make less of them.
func Value(n int) []byte {
	v := make([]byte, n)
	rand.Read(v) // never fails
	return v
}

// Writes returns a Request that calls write with n random bytes, which are new each time. (Many copies of one value
// would compress to almost nothing in a snapshot.) write must not use the bytes after it has returned nil.
func Writes(n int, write func(ctx context.Context, r *mathrand.Rand, value []byte) error) Request {
	// The cheapest of the standard sources, since its time counts as the client's.
	source := mathrand.NewPCG(mathrand.Uint64(), mathrand.Uint64())
	var value []byte
	return func(ctx context.Context, r *mathrand.Rand) error {
		value = slices.Grow(value[:0], n+8)
		for len(value) < n {
			value = binary.LittleEndian.AppendUint64(value, source.Uint64())
		}
		err := write(ctx, r, value[:n:n])
		if err != nil {
			value = nil // a client that has given up may still be sending it
		}
		return err
	}
}

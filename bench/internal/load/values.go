package load

import (
	"context"
	"crypto/rand"
	mathrand "math/rand/v2"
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
	source, value := mathrand.NewChaCha8([32]byte(Value(32))), make([]byte, n)
	return func(ctx context.Context, r *mathrand.Rand) error {
		_, _ = source.Read(value) // never fails
		err := write(ctx, r, value)
		if err != nil {
			value = make([]byte, n) // a client that has given up may still be sending the old one
		}
		return err
	}
}

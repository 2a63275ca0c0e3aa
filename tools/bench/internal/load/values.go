package load

import (
	"encoding/binary"
	"math/rand/v2"
)

// Value returns n random bytes, which do not compress.
func Value(n int) []byte {
	v := make([]byte, 0, (n+7)&^7)
	for len(v) < n {
		v = binary.LittleEndian.AppendUint64(v, rand.Uint64())
	}
	return v[:n]
}

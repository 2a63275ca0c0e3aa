//go:build !race && !plainpointers

package keyindex

import "unsafe"

// tableSlot packs keptHash and the address of a chain into an integer. Go's heap has 48-bit
// addresses (heapAddrBits in package runtime) and does not move objects, and the size of a chain is
// a multiple of 16.
//
// The garbage collector does not scan integers. It would only find chains that the tree also holds,
// with a cache miss for each: two thirds of the time to mark ten million keys.
type tableSlot uint64

const addressBits, alignBits = 44, pointerBytes / 8 * 4 // a 32-bit address fits without shifting

func newSlot(hash uint32, c *Chain) tableSlot {
	address := uint64(uintptr(unsafe.Pointer(c)))
	if address&^((1<<addressBits-1)<<alignBits) != 0 {
		panic("keyindex: this platform has addresses that do not fit into the table")
	}
	return tableSlot(uint64(hash&keptHash)<<32 | address>>alignBits)
}

func (s tableSlot) hash() uint32 { return uint32(s>>32) & keptHash }

func (s tableSlot) chain() *Chain {
	address := uintptr(s & (1<<addressBits - 1) << alignBits)
	return *(**Chain)(unsafe.Pointer(&address))
}

func (s tableSlot) empty() bool { return s == 0 }

func (s tableSlot) addToHash(n uint32) tableSlot { return s + tableSlot(n)<<32 }

package keyindex

import (
	"math/bits"
	"unsafe"
)

// newRecord returns at least size bytes of zeroed memory; size must not exceed MaxRecord. The garbage collector
// treats only the first word as a pointer. A chain and its key share one record, which saves an allocation, a
// pointer and a cache miss.
//
// Go has no variable-size types, so there is one type per size class of the allocator, and this picks the
// smallest that fits.
func newRecord(size int) unsafe.Pointer { return recordMakers[units(size)].record() }

// NewUnscanned is like newRecord for memory that the garbage collector does not scan, such as versions (see
// withPrev.prev). The targets of its pointers must be kept alive elsewhere.
func NewUnscanned(size int) unsafe.Pointer { return recordMakers[units(size)].unscanned() }

// units returns a size in units of 16 bytes, rounded up.
func units(size int) int { return (size + 15) / 16 }

// MaxRecord is the maximum record size. Above it, the allocator adds a header to objects with
// pointers, and size classes are far apart.
const MaxRecord = 512

const pointerBytes = bits.UintSize / 8

// record is a pointer followed by pointer-free data.
type record[Rest any] struct {
	_    unsafe.Pointer
	_    [8 - pointerBytes]byte
	rest Rest
}

type recordMaker struct {
	size              int
	record, unscanned func() unsafe.Pointer
}

// maker returns the allocators for records of size bytes. Rest is the part after the first word.
func maker[Rest any](size int) recordMaker {
	return recordMaker{
		size:      size,
		record:    func() unsafe.Pointer { return unsafe.Pointer(new(record[Rest])) },
		unscanned: func() unsafe.Pointer { return unsafe.Pointer(new(unscanned[Rest])) },
	}
}

// unscanned is a record whose first word the garbage collector does not treat as a pointer.
type unscanned[Rest any] struct {
	_    uint64
	rest Rest
}

// recordMakers is indexed by the size in units.
var recordMakers = func() (by [MaxRecord/16 + 1]recordMaker) {
	at := 0
	for _, class := range []recordMaker{
		maker[[1]uint64](16),
		maker[[3]uint64](32),
		maker[[5]uint64](48),
		maker[[7]uint64](64),
		maker[[9]uint64](80),
		maker[[11]uint64](96),
		maker[[13]uint64](112),
		maker[[15]uint64](128),
		maker[[17]uint64](144),
		maker[[19]uint64](160),
		maker[[21]uint64](176),
		maker[[23]uint64](192),
		maker[[25]uint64](208),
		maker[[27]uint64](224),
		maker[[29]uint64](240),
		maker[[31]uint64](256),
		maker[[35]uint64](288),
		maker[[39]uint64](320),
		maker[[43]uint64](352),
		maker[[47]uint64](384),
		maker[[51]uint64](416),
		maker[[55]uint64](448),
		maker[[59]uint64](480),
		maker[[63]uint64](MaxRecord),
	} {
		for ; at <= class.size/16; at++ {
			by[at] = class
		}
	}
	return by
}()

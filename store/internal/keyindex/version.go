package keyindex

import (
	"unsafe"

	"trivet/trivetpb"
)

// Version is what one write made of a key: a value, or a tombstone. It is the beginning of a
// record. It leaves out what most versions need not say: creation and number, if the version has
// created its key, and the lease, if there is none. After these 32 bytes follow, as Flags says:
//
//	isRewritten: create and number, 8 bytes each
//	hasLease:    lease, 8 bytes
//	the value
//
// So a key of 32 bytes with a value of 64 takes 48 and 96 bytes, each exactly a size class of the
// allocator. A value that is too long for a record is not copied, and the version is then the
// beginning of a VersionApart.
//
// A version never changes after it has become the head of its chain, except for Prev, which
// compaction clears (Chain says why that need not be atomic).
type Version struct {
	// Prev is the previous version of the key, nil if none is retained. The garbage collector does
	// not see this pointer (NewUnscanned). Otherwise it would read every retained version, a line
	// of memory that is in no cache, to find what it already knows. So something else must keep the
	// previous version alive: the change that made this version (store's changeBlock) does, for as
	// long as anybody may follow Prev. Both are cleared together (store's cut), and not before the Views
	// are closed that may follow it.
	//
	// A version that was undone has no change any more, but a View that has found it may still
	// follow its Prev. The previous version is then the chain's head again. When the chain is
	// written to next, the new change keeps it alive, and that change is newer than the View and so
	// is not cut. It is always the head, and not another undone version, because no command writes
	// a key twice.
	Prev *Version
	Mod  uint64
	Hash uint64 // of the item; 0 for a tombstone
	Sub  uint32 // index among the changes of its revision, from 0
	// Flags has the flags, and in its lower lengthBits the value's length.
	Flags uint32
}

const (
	lengthBits = 24
	lengthMask = 1<<lengthBits - 1
	// LongestValue is the most bytes that a value may have.
	LongestValue = lengthMask
)

// The flags.
const (
	isTombstone = 1 << (lengthBits + iota) // nothing follows
	isExpired                              // of a tombstone: the key was deleted because its lease ended
	isRewritten
	hasLease
	IsApart
)

// VersionApart is a version whose value is too long for a record. It always has all numbers.
type VersionApart struct {
	Version
	value   *byte
	numbers Numbers
}

// Numbers are the numbers of a live version that most versions leave out. Number is the item's
// Version.
type Numbers struct{ Create, Number, Lease uint64 }

const (
	VersionBytes = unsafe.Sizeof(Version{})
	// Offsets from the beginning of the version, if both numbers are there.
	createOffset = VersionBytes
	numberOffset = createOffset + 8
	TwoNumbers   = 16
	oneNumber    = 8
	// LongestCopied is the longest value that NewVersion always copies.
	LongestCopied = MaxRecord - int(VersionBytes) - TwoNumbers - oneNumber
)

// NewVersion returns a live version of revision mod, without Prev and Hash. It copies the value if
// a record has room for it (always up to LongestCopied). Otherwise the version keeps the value,
// which nobody else may use then.
func NewVersion(mod uint64, sub uint32, n Numbers, value []byte) *Version {
	flags := uint32(len(value))
	size := int(VersionBytes) + len(value)
	if n.Create != mod || n.Number != 1 {
		flags |= isRewritten
		size += TwoNumbers
	}
	if n.Lease != 0 {
		flags |= hasLease
		size += oneNumber
	}
	if size > MaxRecord {
		v := &VersionApart{value: unsafe.SliceData(value), numbers: n}
		v.Mod, v.Sub, v.Flags = mod, sub, uint32(len(value))|IsApart
		return &v.Version
	}
	v := (*Version)(NewUnscanned(size))
	v.Mod, v.Sub, v.Flags = mod, sub, flags
	at := VersionBytes
	if flags&isRewritten != 0 {
		*v.word(createOffset), *v.word(numberOffset) = n.Create, n.Number
		at += TwoNumbers
	}
	if flags&hasLease != 0 {
		*v.word(at) = n.Lease
		at += oneNumber
	}
	if len(value) > 0 { // otherwise at may be the end of the record
		copy(unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(v), at)), len(value)), value)
	}
	return v
}

// NewTombstone returns a tombstone of revision mod, without Prev.
func NewTombstone(mod uint64, sub uint32, hasExpired bool) *Version {
	v := (*Version)(NewUnscanned(int(VersionBytes)))
	v.Mod, v.Sub, v.Flags = mod, sub, isTombstone
	if hasExpired {
		v.Flags |= isExpired
	}
	return v
}

func (v *Version) word(offset uintptr) *uint64 {
	return (*uint64)(unsafe.Add(unsafe.Pointer(v), offset))
}

func (v *Version) apart() *VersionApart { return (*VersionApart)(unsafe.Pointer(v)) }

// Live reports whether v is a version and not a tombstone.
func (v *Version) Live() bool { return v != nil && v.Flags&isTombstone == 0 }

// Expired reports whether v is a tombstone because the key's lease has ended.
func (v *Version) Expired() bool { return v != nil && v.Flags&isExpired != 0 }

// Create returns the revision that created the key; 0 for a tombstone.
func (v *Version) Create() uint64 {
	switch {
	case v.Flags&(isRewritten|IsApart|isTombstone) == 0:
		return v.Mod
	case v.Flags&isRewritten != 0:
		return *v.word(createOffset)
	case v.Flags&isTombstone != 0:
		return 0
	}
	return v.apart().numbers.Create
}

// Number returns the item's Version; 0 for a tombstone.
func (v *Version) Number() uint64 {
	switch {
	case v.Flags&(isRewritten|IsApart|isTombstone) == 0:
		return 1
	case v.Flags&isRewritten != 0:
		return *v.word(numberOffset)
	case v.Flags&isTombstone != 0:
		return 0
	}
	return v.apart().numbers.Number
}

// Lease returns the lease, 0 if there is none.
func (v *Version) Lease() uint64 {
	switch {
	case v.Flags&(hasLease|IsApart) == 0:
		return 0
	case v.Flags&IsApart != 0:
		return v.apart().numbers.Lease
	case v.Flags&isRewritten != 0:
		return *v.word(VersionBytes + TwoNumbers)
	}
	return *v.word(VersionBytes)
}

// ValueLen returns the length of the value.
func (v *Version) ValueLen() int { return int(v.Flags & lengthMask) }

// Bytes returns the value. It has no capacity beyond its length, so that a caller's append cannot
// write into the store's memory.
func (v *Version) Bytes() []byte {
	if v.ValueLen() == 0 {
		return []byte{}
	}
	if v.Flags&IsApart != 0 {
		return unsafe.Slice(v.apart().value, v.ValueLen())
	}
	at := VersionBytes
	if v.Flags&isRewritten != 0 {
		at += TwoNumbers
	}
	if v.Flags&hasLease != 0 {
		at += oneNumber
	}
	return unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(v), at)), v.ValueLen())
}

// Fill writes the item into an empty message.
func (v *Version) Fill(m *trivetpb.Item, key string) {
	m.Key, m.Value = unsafe.Slice(unsafe.StringData(key), len(key)), v.Bytes()
	m.CreateRevision, m.ModRevision, m.Version, m.Lease = v.Create(), v.Mod, v.Number(), v.Lease()
}

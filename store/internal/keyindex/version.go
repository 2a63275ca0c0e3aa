package keyindex

import (
	"unsafe"

	"trivet/trivetpb"
)

// Version is a value or tombstone written to a key. It is a 16-byte record header, followed by the
// fields that Flags selects:
//
//	isLinked: the rest of a linked, unless the version is the first of its chain and has created its key
//	hasLease: the lease, 8 bytes
//	the value
//
// So a key of 32 bytes with a value of 64 takes 48 and 80 bytes, each exactly a size class of the
// allocator. A value that is too long for a record is not copied, and the version is then the
// beginning of a OutOfLineVersion.
//
// A version never changes after it has become the head of its chain, except for Prev, which
// compaction clears (Chain says why that need not be atomic).
type Version struct {
	Mod uint64
	Sub uint32 // index among the changes of its revision, from 0
	// Flags has the flags, and in its lower lengthBits the value's length.
	Flags uint32
}

// withPrev is a version that may have one before it. A tombstone is no more than this.
type withPrev struct {
	Version
	// prev is the previous version of the key, nil if none is retained. The garbage collector does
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
	prev *Version
}

// linked is a live version with all of its numbers but the lease.
type linked struct {
	withPrev
	hash, create, number uint64
}

const (
	lengthBits = 24
	lengthMask = 1<<lengthBits - 1
	// LongestValue is the maximum value size in bytes.
	LongestValue = lengthMask
)

// The flags.
const (
	isTombstone = 1 << (lengthBits + iota) // it is a following
	isExpired                              // of a tombstone: the key was deleted because its lease ended
	isLinked
	hasLease
	IsOutOfLine
)

// OutOfLineVersion is a version whose value is too long for a record. It is always linked.
type OutOfLineVersion struct {
	linked
	lease uint64
	value *byte
}

// Numbers holds the metadata that most live versions omit. Number is the item's Version.
type Numbers struct{ Create, Number, Lease uint64 }

const (
	versionBytes = int(unsafe.Sizeof(Version{}))
	// LinkedBytes is how many bytes come before the value of a key that was overwritten and has no lease.
	LinkedBytes = int(unsafe.Sizeof(linked{}))
	leaseBytes  = 8
	// LongestCopied is the longest value that NewVersion always copies.
	LongestCopied = MaxRecord - LinkedBytes - leaseBytes
)

// NewVersion returns a live version of revision mod that follows prev, which may be nil. It copies the value if
// a record has room for it (always up to LongestCopied). Otherwise the version keeps the value,
// which nobody else may use then.
func NewVersion(prev *Version, mod uint64, sub uint32, n Numbers, value []byte) *Version {
	head := Version{Mod: mod, Sub: sub, Flags: uint32(len(value))}
	if prev != nil || n.Create != mod || n.Number != 1 {
		head.Flags |= isLinked
	}
	if n.Lease != 0 {
		head.Flags |= hasLease
	}
	size := head.valueOffset() + len(value)
	if size > MaxRecord {
		head.Flags |= isLinked | IsOutOfLine
		return &(&OutOfLineVersion{linked{withPrev{head, prev}, 0, n.Create, n.Number}, n.Lease, unsafe.SliceData(value)}).Version
	}
	v := (*Version)(NewUnscanned(size))
	if *v = head; v.Flags&isLinked != 0 {
		l := v.linked()
		l.prev, l.create, l.number = prev, n.Create, n.Number
	}
	if n.Lease != 0 {
		*v.lease() = n.Lease
	}
	copy(v.Bytes(), value)
	return v
}

// Set is NewVersion without an allocation, for a version that joins no chain. The result shares value, and
// is valid until the next call.
func (a *OutOfLineVersion) Set(mod uint64, sub uint32, n Numbers, value []byte) *Version {
	head := Version{Mod: mod, Sub: sub, Flags: uint32(len(value)) | isLinked | hasLease | IsOutOfLine}
	*a = OutOfLineVersion{linked{withPrev{head, nil}, 0, n.Create, n.Number}, n.Lease, unsafe.SliceData(value)}
	return &a.Version
}

// NewTombstone returns a tombstone of revision mod that follows prev.
func NewTombstone(prev *Version, mod uint64, sub uint32, hasExpired bool) *Version {
	v := (*withPrev)(NewUnscanned(int(unsafe.Sizeof(withPrev{}))))
	v.Mod, v.Sub, v.Flags, v.prev = mod, sub, isTombstone, prev
	if hasExpired {
		v.Flags |= isExpired
	}
	return &v.Version
}

// Prev returns the previous version of the key, nil if none is retained.
func (v *Version) Prev() *Version {
	if v.Flags&(isLinked|isTombstone) == 0 {
		return nil
	}
	return (*withPrev)(unsafe.Pointer(v)).prev
}

// ClearPrev makes Prev nil.
func (v *Version) ClearPrev() {
	if v.Flags&(isLinked|isTombstone) != 0 {
		(*withPrev)(unsafe.Pointer(v)).prev = nil
	}
}

// KeepHash caches the item's hash if the version has space for it, as with overwritten keys and
// long values. It must be called before the version is published.
func (v *Version) KeepHash(hash uint64) {
	if v.Flags&isLinked != 0 {
		v.linked().hash = hash
	}
}

// KeptHash returns the cached hash, or 0.
func (v *Version) KeptHash() uint64 {
	if v.Flags&isLinked == 0 {
		return 0
	}
	return v.linked().hash
}

// valueOffset returns where the value begins in a record.
func (v *Version) valueOffset() int {
	at := versionBytes
	if v.Flags&isLinked != 0 {
		at = LinkedBytes
	}
	if v.Flags&hasLease != 0 {
		at += leaseBytes
	}
	return at
}

// lease returns the place of the lease of a version that has one, also if it is apart.
func (v *Version) lease() *uint64 {
	return (*uint64)(unsafe.Add(unsafe.Pointer(v), v.valueOffset()-leaseBytes))
}

func (v *Version) linked() *linked { return (*linked)(unsafe.Pointer(v)) }

func (v *Version) outOfLine() *OutOfLineVersion { return (*OutOfLineVersion)(unsafe.Pointer(v)) }

// Live reports whether v is a version and not a tombstone.
func (v *Version) Live() bool { return v != nil && v.Flags&isTombstone == 0 }

// Expired reports whether v is a tombstone because the key's lease has ended.
func (v *Version) Expired() bool { return v != nil && v.Flags&isExpired != 0 }

// Create returns the revision that created the key; 0 for a tombstone.
func (v *Version) Create() uint64 {
	switch {
	case v.Flags&isLinked != 0:
		return v.linked().create
	case v.Flags&isTombstone != 0:
		return 0
	}
	return v.Mod
}

// Number returns the item's Version; 0 for a tombstone.
func (v *Version) Number() uint64 {
	switch {
	case v.Flags&isLinked != 0:
		return v.linked().number
	case v.Flags&isTombstone != 0:
		return 0
	}
	return 1
}

// Lease returns the lease, 0 if there is none.
func (v *Version) Lease() uint64 {
	if v.Flags&hasLease == 0 {
		return 0
	}
	return *v.lease()
}

// ValueLen returns the length of the value.
func (v *Version) ValueLen() int { return int(v.Flags & lengthMask) }

// Bytes returns the value. It has no capacity beyond its length, so that a caller's append cannot
// write into the store's memory.
func (v *Version) Bytes() []byte {
	if v.ValueLen() == 0 {
		return []byte{}
	}
	if v.Flags&IsOutOfLine != 0 {
		return unsafe.Slice(v.outOfLine().value, v.ValueLen())
	}
	return unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(v), v.valueOffset())), v.ValueLen())
}

// Fill writes the item into an empty message.
func (v *Version) Fill(m *trivetpb.Item, key string) {
	m.Key, m.Value = unsafe.Slice(unsafe.StringData(key), len(key)), v.Bytes()
	m.CreateRevision, m.ModRevision, m.Version, m.Lease = v.Create(), v.Mod, v.Number(), v.Lease()
}

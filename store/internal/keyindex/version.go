package keyindex

import (
	"unsafe"

	"trivet/internal/trivetpb"
)

// Version is a value or tombstone written to a key. It is a 16-byte record header, followed by the fields that
// Flags selects:
//
//	isLinked: the rest of a linked; omitted if the version created its key and has no predecessor
//	hasLease: the lease, 8 bytes
//	the value
//
// So a 32-byte key with a 64-byte value takes 48 and 80 bytes, each exactly a size class of the allocator. A
// value that is too long for a record is not copied; the Version is then embedded in an OutOfLineVersion.
//
// A version is immutable once it is the head of its chain, except for Prev, which compaction clears. Chain
// explains why that need not be atomic.
type Version struct {
	Mod uint64
	Sub uint32 // index among the changes of its revision, from 0
	// Flags holds the value's length in its lower lengthBits, and the flags above them.
	Flags uint32
}

// withPrev is a version with a link to its predecessor. A tombstone has no further fields.
type withPrev struct {
	Version
	// prev is the key's previous version, or nil if none is retained. The pointer is hidden from the garbage
	// collector (NewUnscanned), which would otherwise take a cache miss on every retained version. Instead, the
	// change that wrote this version keeps prev alive (store's changeBlock). store's cut clears both together,
	// once no open View can follow the link.
	//
	// An undone version has no change, but a View that loaded it may still follow prev. That version is the
	// chain's head again, and after the next write the new change keeps it alive; that change is newer than the
	// View, so it is not cut. prev is never another undone version, because no command that can be undone
	// writes a key twice.
	prev *Version
}

// linked is a live version that stores its hash, create revision and version number explicitly.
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

// Bits of Version.Flags.
const (
	isTombstone = 1 << (lengthBits + iota) // the Version is embedded in a withPrev
	isExpired                              // the tombstone was written because the key's lease expired
	isLinked
	hasLease
	IsOutOfLine
	isEvictable
	isEvicted // the tombstone was written to make room
)

// Reason is why a tombstone was written.
type Reason uint32

// The reasons for a deletion.
const (
	Deleted Reason = 0
	Expired Reason = isExpired
	Evicted Reason = isEvicted
)

// OutOfLineVersion is a version whose value is too long for a record. It is always linked.
type OutOfLineVersion struct {
	linked
	lease uint64
	value *byte
}

// Numbers holds the metadata that most live versions omit. Number is the item's Version.
type Numbers struct {
	Create, Number, Lease uint64
	Evictable             bool
}

const (
	versionBytes = int(unsafe.Sizeof(Version{}))
	// LinkedBytes is the size of the header of an overwritten key's version without a lease.
	LinkedBytes = int(unsafe.Sizeof(linked{}))
	leaseBytes  = 8
	// LongestCopied is the longest value that NewVersion always copies.
	LongestCopied = MaxRecord - LinkedBytes - leaseBytes
)

// NewVersion returns a live version of revision mod that follows prev, which may be nil. It copies a value that
// fits into a record, as all up to LongestCopied do. Otherwise it retains the value, which must not be modified
// afterwards.
func NewVersion(prev *Version, mod uint64, sub uint32, n Numbers, value []byte) *Version {
	head := Version{Mod: mod, Sub: sub, Flags: uint32(len(value))}
	if prev != nil || n.Create != mod || n.Number != 1 {
		head.Flags |= isLinked
	}
	if n.Lease != 0 {
		head.Flags |= hasLease
	}
	if n.Evictable {
		head.Flags |= isEvictable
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
	if n.Evictable {
		head.Flags |= isEvictable
	}
	*a = OutOfLineVersion{linked{withPrev{head, nil}, 0, n.Create, n.Number}, n.Lease, unsafe.SliceData(value)}
	return &a.Version
}

// NewTombstone returns a tombstone of revision mod that follows prev.
func NewTombstone(prev *Version, mod uint64, sub uint32, reason Reason) *Version {
	v := (*withPrev)(NewUnscanned(int(unsafe.Sizeof(withPrev{}))))
	v.Mod, v.Sub, v.Flags, v.prev = mod, sub, isTombstone|uint32(reason), prev
	return &v.Version
}

// Prev returns the key's previous version, or nil if none is retained.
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

// valueOffset returns the offset of an inline value in its record.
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

// lease returns the address of the lease field, which must exist. The offset is the same in an
// OutOfLineVersion.
func (v *Version) lease() *uint64 {
	return (*uint64)(unsafe.Add(unsafe.Pointer(v), v.valueOffset()-leaseBytes))
}

func (v *Version) linked() *linked { return (*linked)(unsafe.Pointer(v)) }

func (v *Version) outOfLine() *OutOfLineVersion { return (*OutOfLineVersion)(unsafe.Pointer(v)) }

// Live reports whether v is neither nil nor a tombstone.
func (v *Version) Live() bool { return v != nil && v.Flags&isTombstone == 0 }

// Expired reports whether v is a tombstone written because the key's lease expired.
func (v *Version) Expired() bool { return v != nil && v.Flags&isExpired != 0 }

// Evicted reports whether v is a tombstone written to make room.
func (v *Version) Evicted() bool { return v != nil && v.Flags&isEvicted != 0 }

// Evictable reports whether v is live and may be evicted.
func (v *Version) Evictable() bool { return v != nil && v.Flags&isEvictable != 0 }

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

// Lease returns the lease ID, or 0.
func (v *Version) Lease() uint64 {
	if v.Flags&hasLease == 0 {
		return 0
	}
	return *v.lease()
}

// ValueLen returns the length of the value.
func (v *Version) ValueLen() int { return int(v.Flags & lengthMask) }

// Bytes returns the value. Its capacity is clipped, so that an append cannot overwrite the store's memory.
func (v *Version) Bytes() []byte {
	if v.ValueLen() == 0 {
		return []byte{}
	}
	if v.Flags&IsOutOfLine != 0 {
		return unsafe.Slice(v.outOfLine().value, v.ValueLen())
	}
	return unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(v), v.valueOffset())), v.ValueLen())
}

// Fill sets the fields of an empty message. The key and value are not copied.
func (v *Version) Fill(m *trivetpb.Item, key string) {
	m.Key, m.Value = unsafe.Slice(unsafe.StringData(key), len(key)), v.Bytes()
	m.CreateRevision, m.ModRevision, m.Version, m.Lease = v.Create(), v.Mod, v.Number(), v.Lease()
	m.Evictable = v.Evictable()
}

package store

import (
	"unsafe"

	"trivet/store/internal/keyindex"
	"trivet/trivetpb"
)

// ItemOverheadBytes is the per-item overhead counted by Stats.Bytes and the quota. It exceeds the
// actual memory overhead, but is part of the state machine and must never change.
const ItemOverheadBytes = 128

// Item is a key with its value and metadata at some revision. The fields have the same meaning as
// in etcd.
type Item struct {
	Key string
	// Value points into the store's memory and must not be changed. It is never nil.
	Value []byte
	// CreateRevision is the revision that created the key, after its last deletion; ModRevision is
	// that of its last write.
	CreateRevision, ModRevision uint64
	// Version counts the writes since the key was created; the first one makes it 1.
	Version uint64
	// Lease is 0 for none.
	Lease uint64
}

// Proto returns the item as a message. The message shares the item's bytes, which must not be
// changed.
func (i Item) Proto() *trivetpb.Item {
	return &trivetpb.Item{
		Key:            keyBytes(i.Key),
		Value:          i.Value,
		CreateRevision: i.CreateRevision,
		ModRevision:    i.ModRevision,
		Version:        i.Version,
		Lease:          i.Lease,
	}
}

// itemOf returns a version of the key as an item. The item shares the version's value.
func itemOf(key string, v *keyindex.Version) Item {
	return Item{
		Key:            key,
		Value:          v.Bytes(),
		CreateRevision: v.Create(),
		ModRevision:    v.Mod,
		Version:        v.Number(),
		Lease:          v.Lease(),
	}
}

// itemBytes returns the size of a live item, as the quota counts it.
func itemBytes(key string, v *keyindex.Version) uint64 { return itemBytesOf(len(key), v) }

func itemBytesOf(keyLen int, v *keyindex.Version) uint64 {
	return uint64(keyLen) + uint64(v.ValueLen()) + ItemOverheadBytes
}

// keyString returns b as a string without copying it. b must not change while the string is used.
// If b is the key of an operation or of a read, the string must not be kept.
func keyString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// keyBytes returns s as bytes without copying it; they must not be changed.
func keyBytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// PrefixRange returns the range of all keys that begin with prefix; an empty prefix is for all
// keys. The range does not share memory with prefix.
func PrefixRange(prefix []byte) *trivetpb.KeyRange {
	r := &trivetpb.KeyRange{Start: append([]byte(nil), prefix...)}
	for n := len(prefix); n > 0; n-- {
		if prefix[n-1] != 0xff {
			r.End = append([]byte(nil), prefix[:n]...)
			r.End[n-1]++
			return r
		}
	}
	return r // only 0xff bytes: the range has no end
}

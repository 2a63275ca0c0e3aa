package store

import (
	"trivet/internal/prefix"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
)

// itemOverheadBytes is the per-item overhead counted by Stats.Bytes and the quota. It exceeds the
// actual memory overhead, but is part of the state machine and must never change.
const itemOverheadBytes = 128

// Item is a key with its value and metadata at some revision. The fields have the same meaning as
// in etcd.
type Item struct {
	Key string
	// Value aliases the store's memory and must not be modified. It is never nil for a key that exists.
	Value []byte
	// CreateRevision is the revision that last created the key, and ModRevision the one that last wrote it.
	CreateRevision, ModRevision uint64
	// Version counts the writes since the key was created, starting at 1.
	Version uint64
	// Lease is the ID of the key's lease, or 0.
	Lease uint64
	// Evictable reports whether the cluster may delete the key to make room.
	Evictable bool
}

// Proto returns the item as a message. It aliases the item's bytes, which must not be modified.
func (i Item) Proto() *trivetpb.Item {
	return &trivetpb.Item{
		Key:            cast.Bytes(i.Key),
		Value:          i.Value,
		CreateRevision: i.CreateRevision,
		ModRevision:    i.ModRevision,
		Version:        i.Version,
		Lease:          i.Lease,
		Evictable:      i.Evictable,
	}
}

// itemOf returns a version of the key as an item. The item shares the version's value.
func itemOf(key string, v *keyindex.Version) Item { return keyindex.ItemOf(key, v) }

// itemBytes returns the size of a live item, as the quota counts it.
func itemBytes(key string, v *keyindex.Version) uint64 { return itemBytesOf(len(key), v) }

func itemBytesOf(keyLen int, v *keyindex.Version) uint64 {
	return uint64(keyLen) + uint64(v.ValueLen()) + itemOverheadBytes
}

// PrefixRange returns the range of all keys that begin with p; an empty prefix is for all keys. The
// range does not share memory with p.
func PrefixRange(p []byte) *trivetpb.KeyRange {
	return &trivetpb.KeyRange{Start: append([]byte(nil), p...), End: prefix.End(cast.String(p))}
}

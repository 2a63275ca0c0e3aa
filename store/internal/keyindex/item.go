package keyindex

// Item has the fields of store.Item, which documents them. It is an alias of an unnamed type, so that it is assignable
// to store.Item, which as a public type must be declared in its own package.
type Item = struct {
	Key                         string
	Value                       []byte
	CreateRevision, ModRevision uint64
	Version                     uint64
	Lease                       uint64
	Evictable                   bool
}

// ItemOf returns a version of the key as an item. The item shares the version's value.
func ItemOf(key string, v *Version) Item {
	return Item{
		Key:            key,
		Value:          v.Bytes(),
		CreateRevision: v.Create(),
		ModRevision:    v.Mod,
		Version:        v.Number(),
		Lease:          v.Lease(),
		Evictable:      v.Evictable(),
	}
}

// Package keyindex holds all keys and their versions in memory, and finds them: by hash for reads and
// writes of one key, in order for ranges.
//
// Its rules:
//
//  1. One writer. Readers of a copy of the Tree need no lock, because a published version never changes, except for
//     its link to the version before it (chain.go says why that is safe).
//  2. The garbage collector does not follow the Table's pointers. So a chain (a key and its versions) goes into the Tree
//     before the Table, and leaves the Table before the Tree. With -race or the build tag
//     plainpointers, the Table holds ordinary pointers instead (slot_plain.go).
//
// Reading order: version.go (a value and its numbers, in one allocation), chain.go (a key and its
// versions, and why readers need no lock), record.go (one allocation for a pointer and the bytes behind it), tree.go,
// table.go, warm.go (loads many keys into the processor's cache at once).
//
// Tests: those beside the files; TestStoreIsTheModel in package store compares everything with a naive
// model, with open Views.
package keyindex

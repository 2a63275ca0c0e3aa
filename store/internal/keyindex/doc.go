// Package keyindex holds all keys and their versions in memory. A hash table serves point reads and writes, and
// a B+ tree serves ranges.
//
// Invariants:
//
//  1. There is one writer. Readers of a copy of the Tree need no lock, because a published version is
//     immutable except for its link to the previous version (chain.go explains why that is safe).
//  2. The garbage collector does not follow the Table's pointers. So a chain (a key and its versions) enters
//     the Tree before the Table, and leaves the Table before the Tree. With -race or the build tag
//     plainpointers, the Table holds ordinary pointers instead (slot_plain.go).
//
// Reading order: version.go (a value and its metadata in one allocation), chain.go (a key and its versions),
// record.go (variable-size allocations), tree.go, table.go, warm.go (prefetching).
//
// Besides this package's tests, TestStoreMatchesTheModelUnderRandomOperations in package store compares everything with a naive model,
// with open Views.
package keyindex

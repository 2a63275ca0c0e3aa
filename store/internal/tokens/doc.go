// Package tokens holds the API tokens, with their commands, limits, hash and snapshot records. What a token permits
// is decided by package access and, where that depends on leases or indexes, by package store.
//
// A [Table] belongs to the goroutine that applies entries. Its commands validate before they change anything, so they
// need no undo. Readers use an immutable [Set].
package tokens

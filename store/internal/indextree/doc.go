// Package indextree holds the entries of a secondary index: a copy-on-write B+tree that counts its subtrees, so
// that both the rank of an entry and the entry at a rank take logarithmic time.
//
// Its leaves are packed pages, which the garbage collector does not scan. The caller must therefore maintain
// this invariant:
//
//	While a Tree, a copy or a Builder is in use, the chain of each of its entries is reachable
//	through an ordinary pointer.
//
// Package store does so as follows:
//
//  1. Between commands, only live keys and stale documents have entries. The key tree holds the chains of live
//     keys, and each stale document holds its own.
//  2. Within a command, the history holds the chains of deleted keys, and the list of index changes holds those
//     of keys whose writes were undone.
//  3. A View copies the key tree, the stale documents and the indexes under one lock, and stays reachable
//     during a query.
//  4. A snapshot's reader adds only keys that it also puts into the key tree or the stale documents.
//
// A deleted entry's chain is never accessed again, because inner nodes have their own copies of keys.
//
// Race builds use ordinary pointers (see package keyindex), so make race-check runs the model test a second
// time with checkptr alone, and with freed memory overwritten.
package indextree

// Package sessions makes writes exactly-once. It holds sessions, idempotency keys and their cached results, with
// their commands, limits, hash and snapshot records.
//
// For each command of an entry, the store calls:
//
//  1. [Table.Lookup], which returns the cached result if the command is a duplicate.
//  2. [Table.RoomForPlain], unless the command is a key operation, which can be undone.
//  3. [Table.Keep], with the command's result.
//
// After the last command, it calls [Table.EndEntry]. Nothing here is ever undone.
//
// A Table belongs to the goroutine that applies entries. Others use a [Reader] or a [Frozen] copy.
package sessions

// Package memdisk is an in-memory log, stable store and snapshot store for tests in virtual time.
// Only synced data survives a crash. Writes take time, and can be made to fail or hang.
package memdisk

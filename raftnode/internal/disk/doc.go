// Package disk provides file system operations for the data directory.
//
// OpenBolt verifies and syncs a bolt file before use, because bolt panics on a corrupt page and a
// previous process may have left unsynced data (boltcheck.go, boltrewrite.go). The package also
// removes large files gradually.
package disk

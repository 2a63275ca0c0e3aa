// Package logentry encodes the metadata of a log entry: its checksum, and the term and identity of
// its proposer. Every reader verifies it with Decode.
//
// The format never changes. A new one needs another version byte and a new feature level.
package logentry

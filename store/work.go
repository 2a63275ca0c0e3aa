package store

import "trivet/trivetpb"

// Work measures the time that a command takes beyond what its size in the log accounts for. A unit is
// one visited key, which takes about as long as replaying one byte of small puts.
//
// From levelWork, commands run until their entry has done entryWork. A later command that needs more
// than lightWork is undone and deferred, and the member that proposed it puts it in another entry. So
// an entry takes little longer than its largest command, and work alone never fails a request.
//
// The constants are part of the state machine and must never change.
const (
	levelWork = 8

	entryWork = 1 << 19
	lightWork = 1 << 10

	// deleteWork is for each key of a deleted range or revoked lease, indexWork for each changed index entry.
	deleteWork = 16
	indexWork  = 48
)

// documentWork returns the work of parsing a document and of looking up fields in it. It assumes the
// worst case, an object with many small members.
func documentWork(bytes, parses, lookups int) uint64 {
	return uint64(bytes) * uint64(8*parses+lookups) / 16
}

// charge records work. The command is deferred, if at all, at its next walk or afford.
func (b *budget) charge(work uint64) {
	if b != nil {
		b.work += work
	}
}

// afford charges for work that is about to be done, and returns a problem if the command must stop.
func (b *budget) afford(work uint64) *trivetpb.Problem {
	b.charge(work)
	return b.walkedTooFar()
}

// done returns the command's work, without what a deferred command was about to do.
func (b *budget) done() uint64 {
	if b.deferred {
		return 0
	}
	return b.work
}

// Work returns the work of the last entry, as the bytes of ordinary log that take about as long to
// replay. It must not be called concurrently with Apply or Advance.
func (s *Store) Work() uint64 { return s.work }

package jsondoc

import "runtime"

// Parsing takes up to ten times a document's size in memory, so the number of large documents that are parsed
// concurrently is limited. That costs no throughput: parsing needs only the CPU, and hundreds of interleaved
// parses would finish no sooner.

// LargeBytes is the size above which a document waits for a turn.
const LargeBytes = 16 << 10

var turns = make(chan struct{}, min(runtime.GOMAXPROCS(0), 8))

// AwaitTurn blocks until a request may parse a document of this size. EndTurn must follow with the same
// size, and nothing that blocks may come in between. The state machine parses without a turn.
func AwaitTurn(bytes int) {
	if bytes > LargeBytes {
		turns <- struct{}{}
	}
}

// EndTurn ends the turn that AwaitTurn began.
func EndTurn(bytes int) {
	if bytes > LargeBytes {
		<-turns
	}
}

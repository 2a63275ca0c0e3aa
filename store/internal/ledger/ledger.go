// Package ledger keeps the two accounts in which every part of the state machine records its objects: when each
// ends, on the replicated clock, and how much of a shared resource each token name holds. It also has the settings,
// which limit both. It imports none of those parts.
package ledger

import "trivet/internal/fair"

// State is the part of the replicated state that every part of the state machine may use.
type State struct {
	Settings Settings
	// ClockMS is the replicated clock, and Dues has the deadlines on it.
	ClockMS uint64
	Dues    DeadlineQueue
	// Shares records how much of each shared resource each token name holds. It is derived from the rest of the
	// state, and maintained at every level.
	Shares [ResourceCount]fair.Ledger
}

// IDBits keeps IDs small enough for every JSON parser to represent exactly.
const IDBits = 52

package groupcommit

import "trivet/internal/trivetpb"

// failure is why a command got no result from the state machine. Its values match raftnode.ProposalFailure,
// which documents them.
type failure uint8

const (
	failedOverloaded failure = iota
	failedNoLeader
	failedTimeout
	failedDraining
	failedUnknown
	failures
)

// failureOf classifies a problem. It returns false for nil, and for ordinary results of the state machine.
func failureOf(p *trivetpb.Problem) (failure, bool) {
	switch {
	case p == nil:
		return 0, false
	case p.Code == trivetpb.Code_TIMEOUT && p.Unknown, p.Code == trivetpb.Code_NO_LEADER && p.Unknown, p.Code == trivetpb.Code_DRAINING && p.Unknown:
		return failedUnknown, true
	case p.Code == trivetpb.Code_OVERLOADED:
		return failedOverloaded, true
	case p.Code == trivetpb.Code_TIMEOUT:
		return failedTimeout, true
	case p.Code == trivetpb.Code_NO_LEADER:
		return failedNoLeader, true
	case p.Code == trivetpb.Code_DRAINING:
		return failedDraining, true
	}
	return 0, false
}

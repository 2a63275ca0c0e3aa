package store

import (
	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/tokens"
)

// No command uses an API token whose real-time deadline has passed by the time of its entry. While the time is
// unknown, no token is overdue, so that neither authentication nor a join waits for the time.

// TokenOverdue reports whether an API token's real-time deadline has passed at a WallTime.MajorityMS.
func TokenOverdue(t *trivetpb.APIToken, unixMS uint64) bool { return tokens.Overdue(t, unixMS) }

// TokenHasRealDeadline reports whether an API token ends at a known Unix time, which is then its RealMs.
func TokenHasRealDeadline(t *trivetpb.APIToken) bool { return tokens.HasRealDeadline(t) }

// TokenRemainingMS returns the time until an API token with a TTL expires, given the replicated clock and the Unix time.
func TokenRemainingMS(t *trivetpb.APIToken, clockMS, unixMS uint64) uint64 {
	return tokens.RemainingMS(t, clockMS, unixMS)
}

// tendTokens begins an entry. It ends overdue tokens and settles the deadlines of others, which is normally all of
// them. It precedes the expiry of keys, so that a backlog of keys prolongs no token.
func (a *applier) tendTokens() {
	for a.budget.work < datedShare {
		if id := a.apiTokens.FirstOverdue(a.unixMS); id != 0 {
			a.end(ledger.Due{Kind: ledger.DueAPIToken, ID: id})
		} else if a.apiTokens.HasUnsettled() && a.wallTime().known() {
			a.meter(deadlineWork)
			a.apiTokens.SettleOne(&a.Origin, a.latestMS)
		} else {
			return
		}
	}
}

// endOverdueTokensOf ends the overdue tokens that a command carries or names, in case tendTokens has left any.
func (a *applier) endOverdueTokensOf(c *trivetpb.Command) {
	if a.apiTokens.FirstOverdue(a.unixMS) == 0 {
		return
	}
	ids := []uint64{c.Token, c.GetTokenUse().GetId()}
	if create := c.GetTokenCreate(); create != nil && tokens.CheckCreate(create) == nil {
		ids = append(ids, access.IDOf(create.Token.Hash))
	}
	for _, id := range ids {
		if t := a.apiTokens.Find(id); t != nil && tokens.Overdue(t.APIToken, a.unixMS) {
			a.end(ledger.Due{Kind: ledger.DueAPIToken, ID: id})
		}
	}
}

// knownLatestMS returns the entry's WallTime.LatestMS, or 0 if that is only an estimate.
func (a *applier) knownLatestMS() uint64 {
	if !a.wallTime().known() {
		return 0
	}
	return a.latestMS
}

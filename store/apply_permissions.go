package store

import (
	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// APITokens returns the current API tokens without locking. It returns the same pointer until a
// token changes.
//
// A reader that has seen the effects of a log entry and then calls APITokens also sees every
// revocation up to that entry, so reads must be authorized again after the data is read.
func (s *Store) APITokens() *APITokens { return s.apiTokens.Load() }

// publishAPITokens makes the state's tokens visible to lock-free readers. The caller must hold s.mu, and must
// call it before publishing any other effect of the entry.
func (s *Store) publishAPITokens() {
	if old, now := s.apiTokens.Load(), s.state.apiTokens.Freeze(); old == nil || *old != now {
		s.apiTokens.Store(new(now))
	}
}

// findCaller sets a.caller to the command's token. It is nil if the command has no token, or if the token does
// not exist or was revoked.
func (a *applier) findCaller(c *trivetpb.Command) {
	if c.Token == 0 {
		a.Caller = nil
	} else if a.Caller == nil || a.Caller.Id != c.Token {
		a.Caller = a.apiTokens.Find(c.Token)
	}
}

// allowed rejects a command that its token does not permit. The check runs at apply time and depends only on
// the log, so no command with a revoked token takes effect after the revocation, regardless of which member
// accepted it and when.
//
// A command without a token comes from a member itself, or through a member that does not require tokens.
func (a *applier) allowed(c *trivetpb.Command) *trivetpb.Problem {
	if c.Token == 0 {
		return nil
	}
	if a.Caller == nil {
		return trivetpb.Problemf(trivetpb.Code_UNAUTHENTICATED, "token %s was revoked or has expired", access.FormatID(c.Token))
	}
	if p := a.Caller.Command(c); p != nil {
		return p
	}
	if a.Caller.Admin {
		return nil
	}
	switch c := c.Command.(type) {
	case *trivetpb.Command_LeaseKeepAlive:
		return a.mayUseLease(c.LeaseKeepAlive.Lease)
	case *trivetpb.Command_LeaseRevoke:
		return a.mayEndLease(c.LeaseRevoke.Lease)
	case *trivetpb.Command_Op:
		return a.mayAttach(c.Op, new([]uint64))
	case *trivetpb.Command_IndexCreate:
		return a.mayCreateIndex(c.IndexCreate.Name)
	case *trivetpb.Command_IndexDrop:
		if x := a.indexes.find(c.IndexDrop.Name); x != nil {
			return a.Caller.Index(x.spec)
		}
	}
	return nil
}

func (a *applier) tokenCommand(c *trivetpb.Command, result *trivetpb.Result) *trivetpb.Problem {
	if a.Settings.Level < levels.Tokens {
		return levels.Unsupported("API tokens")
	}
	switch c := c.Command.(type) {
	case *trivetpb.Command_TokenCreate:
		return a.apiTokens.Create(&a.Origin, c.TokenCreate, a.knownLatestMS(), result)
	case *trivetpb.Command_TokenRevoke:
		return a.endAPIToken(c.TokenRevoke.Id, result)
	case *trivetpb.Command_TokenUse:
		return a.apiTokens.Use(&a.Origin, c.TokenUse, result)
	}
	return nil
}

// endAPIToken removes a token that was revoked or has expired.
func (a *applier) endAPIToken(id uint64, result *trivetpb.Result) *trivetpb.Problem {
	name, p := a.apiTokens.End(&a.Origin, id, result)
	a.endFollowersOf(name)
	return p
}

func (st *state) HasToken(id uint64) bool { return st.apiTokens.Find(id) != nil }

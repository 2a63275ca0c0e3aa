package gate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// Looking up an unknown token costs a linearizable read. Beyond this rate, lookups wait for the next multiple
// of unknownTokenInterval, so that they share one. They are never rejected: a client needs its 401 to switch to
// a new token.
const (
	UnknownTokensPerSecond = 50
	UnknownTokensAtOnce    = 200
	unknownTokenInterval   = 50 * time.Millisecond
)

// Tokens returns this member's current view of the API tokens.
func (g *Gate) Tokens() *store.APITokens { return g.node.Store().APITokens() }

// Open reports whether this member accepts unauthenticated clients and the cluster has never had a
// token.
func (g *Gate) Open(tokens *store.APITokens) bool { return !g.requireToken && !tokens.Ever() }

// Identify authenticates a secret. If the token is unknown locally, Identify catches up with the cluster, using
// the context that ask returns; both results are nil if the cluster then proves to be unsecured. If ask is nil,
// Identify uses only the local tokens, and never waits.
func (g *Gate) Identify(secret string, ask func() context.Context) (*access.Token, *trivetpb.Problem) {
	id, hash, err := access.ParseSecret(secret)
	if err != nil {
		return nil, Unauthenticated("%v", err)
	}
	tokens := g.Tokens()
	found := g.unlessOverdue(tokens.Find(id))
	if found == nil && ask != nil {
		if p := g.refreshTokens(ask); p != nil {
			return nil, p
		}
		if tokens = g.Tokens(); g.Open(tokens) {
			return nil, nil // unsecured clusters ignore tokens
		}
		found = g.unlessOverdue(tokens.Find(id))
	}
	if found == nil || !found.Is(hash) {
		return nil, Unauthenticated("this cluster has no token %s: it was revoked, has expired, or belongs to another cluster; an admin can create one with trivet token create (or token join)", access.FormatID(id))
	}
	return found, nil
}

// IdentifyCertificate returns the token that is bound to one of a client certificate's identities; see
// access.Identities. It uses ask as Identify does.
func (g *Gate) IdentifyCertificate(identities []string, ask func() context.Context) (*access.Token, *trivetpb.Problem) {
	bound := g.boundTo(identities)
	if len(bound) != 1 && ask != nil {
		if p := g.refreshTokens(ask); p != nil {
			return nil, p
		}
		bound = g.boundTo(identities)
	}
	switch len(bound) {
	case 0:
		return nil, Unauthenticated("a token is missing, and none is bound to the client certificate %q: send a token, or have an admin run trivet token create --certificate", identities)
	case 1:
		return bound[0], nil
	}
	// Reject an ambiguous certificate. With an order of precedence, revoking one binding would silently grant
	// the permissions of the next.
	return nil, Unauthenticated("the client certificate is ambiguous: both %q and %q are bound to tokens; have an admin revoke one", bound[0].Certificate, bound[1].Certificate)
}

func (g *Gate) boundTo(identities []string) (bound []*access.Token) {
	tokens := g.Tokens()
	for _, identity := range identities {
		if t := g.unlessOverdue(tokens.Find(access.IDOf(access.IdentityHash(identity)))); t != nil && t.Certificate == identity && !slices.Contains(bound, t) {
			bound = append(bound, t)
		}
	}
	return bound
}

// unlessOverdue returns nil for a token whose real-time deadline this member knows to have passed, although it has not
// applied the entry that ends the token. The member's own clock only saves the cost of asking for the majority's time.
func (g *Gate) unlessOverdue(t *access.Token) *access.Token {
	if t != nil && t.RealMs != 0 && store.TokenOverdue(t.APIToken, uint64(time.Now().UnixMilli())) && store.TokenOverdue(t.APIToken, g.node.WallTime().MajorityMS) {
		return nil
	}
	return t
}

// refreshTokens catches up with the cluster, which may have a token that this member does not know yet.
func (g *Gate) refreshTokens(ask func() context.Context) *trivetpb.Problem {
	if !g.Open(g.Tokens()) && !g.unknownTokens.Allow() {
		now := time.Now()
		time.Sleep(now.Truncate(unknownTokenInterval).Add(unknownTokenInterval).Sub(now))
	}
	ctx := ask()
	if _, err := g.node.AwaitRead(ctx, raftnode.ReadOptions{}); err != nil {
		return g.Problem(err, false)
	}
	return g.awaitFirstToken(ctx)
}

// awaitFirstToken makes a secured member wait for the cluster's first token, which is created automatically.
// Otherwise the first requests would be rejected.
func (g *Gate) awaitFirstToken(ctx context.Context) *trivetpb.Problem {
	if !g.requireToken {
		return nil
	}
	await(ctx, func() bool { return g.Tokens().Ever() })
	if !g.Tokens().Ever() {
		return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: "the cluster has no token yet: try again, or create one with trivet token reset"}
	}
	return nil
}

// Unauthenticated returns the problem of a caller without a valid token.
func Unauthenticated(format string, args ...any) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_UNAUTHENTICATED, Detail: fmt.Sprintf(format, args...)}
}

// May runs a check against the current state of the caller's token. A nil caller may do everything.
//
// A read calls May twice: before it touches the store, so that neither the error nor the cost of a
// forbidden request depends on the data, and again before it responds, so that a revoked token never
// sees a later write (see store.APITokens).
func (g *Gate) May(caller *access.Token, check func(*access.Token) *trivetpb.Problem) *trivetpb.Problem {
	if caller == nil {
		return nil
	}
	now := g.unlessOverdue(g.Tokens().Find(caller.Id))
	if now == nil {
		return Unauthenticated("the token %s was revoked or has expired: an admin can create one with trivet token create", access.FormatID(caller.Id))
	}
	return check(now)
}

// Sign attaches the caller's token to commands, so that the state machine can authorize them.
func Sign(caller *access.Token, commands []*trivetpb.Command) {
	if caller != nil {
		for _, command := range commands {
			command.Token = caller.Id
		}
	}
}

// MayReadLease checks that the caller may see the lease, and the given keys that are attached to it.
func (g *Gate) MayReadLease(caller *access.Token, l *store.LeaseInfo, keys []string) *trivetpb.Problem {
	return g.May(caller, func(t *access.Token) *trivetpb.Problem {
		allowed := t.Owns(l.Owner)
		switch {
		case l.Lock != "":
			allowed = t.One(access.Locks, []byte(l.Lock), access.Read) == nil
		case l.Pool != "":
			allowed = t.One(access.Pools, []byte(l.Pool), access.Read) == nil
		case l.Owner == "" && l.Keys == 1 && len(keys) == 0: // the lease is the TTL of a single key, so check that key
			keys, _, _ = g.node.Store().LeaseKeys(l.ID, 1)
		}
		hidden := func(key string) bool { return t.One(access.Keys, []byte(key), access.Read) != nil }
		if !allowed || slices.ContainsFunc(keys, hidden) {
			return t.DenyLease(l.ID)
		}
		return nil
	})
}

// checkReplays withholds stored results from a token that was revoked while its command was in
// flight. The state machine no longer knows such a token's name, so it has replayed the result
// without checking who owns the session or idempotency key.
func (g *Gate) checkReplays(ctx context.Context, commands []*trivetpb.Command, results []*trivetpb.Result) *trivetpb.Problem {
	current := false
	for i, c := range commands {
		if !results[i].GetReplayed() || c.Token == 0 || c.Session == 0 && len(c.IdempotencyKey) == 0 {
			continue
		}
		if !current { // this member may not have applied the revocation yet
			if _, err := g.node.AwaitRead(ctx, raftnode.ReadOptions{}); err != nil {
				return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: true, Detail: "could not confirm that the token is still valid: retry the request"}
			}
			current = true
		}
		if g.Tokens().Find(c.Token) == nil {
			p := Unauthenticated("token %s was revoked or expired while the request was in flight", access.FormatID(c.Token))
			p.Unknown = true
			return p
		}
	}
	return nil
}

package gate

import (
	"context"
	"fmt"

	"trivet/internal/access"
	"trivet/raftnode"
	"trivet/store"
	"trivet/trivetpb"
)

// Each unknown token costs a question to the cluster, so their number is limited: to so many a second,
// and some at once. The limit is for all callers together, and does not concern those whose token this
// node knows.
const (
	UnknownTokensPerSecond = 50
	UnknownTokensAtOnce    = 200
)

// Tokens returns the API tokens as this node knows them now.
func (g *Gate) Tokens() *store.APITokens { return g.node.Store().APITokens() }

// Open reports whether this node lets callers in without a token, and its cluster has never had any.
func (g *Gate) Open(tokens *store.APITokens) bool { return !g.requireToken && !tokens.Ever() }

// Identify returns the token with this secret, or why there is none. Both are nil if a token means nothing, because
// the cluster is open. If this node does not know the token, it calls ask, and asks the cluster for as long as the context
// that ask returns; a nil ask is for a health check, which must not wait for that. OVERLOADED means that too many callers show
// unknown tokens.
func (g *Gate) Identify(secret string, ask func() context.Context) (*access.Token, *trivetpb.Problem) {
	id, hash, err := access.ParseSecret(secret)
	if err != nil {
		return nil, Unauthenticated("%v", err)
	}
	tokens := g.Tokens()
	found := tokens.Find(id)
	if found == nil && ask != nil {
		// It may be new, and this node behind.
		if !g.Open(tokens) && !g.unknownTokens.Allow() {
			return nil, &trivetpb.Problem{Code: trivetpb.Code_OVERLOADED, Detail: "too many callers show tokens that this cluster does not have: check yours, and try again in a second"}
		}
		ctx := ask()
		if _, err := g.node.AwaitRead(ctx, raftnode.ReadOptions{}); err != nil {
			return nil, g.Problem(err, false)
		}
		if p := g.awaitFirstToken(ctx); p != nil {
			return nil, p
		}
		if tokens = g.Tokens(); g.Open(tokens) {
			return nil, nil // this token is for later
		}
		found = tokens.Find(id)
	}
	if found == nil || !found.Is(hash) {
		return nil, Unauthenticated("this cluster has no token %s: it was revoked, has ended, or is of another cluster; an admin makes a new one with trivet token create (or token join)", access.FormatID(id))
	}
	return found, nil
}

// awaitFirstToken waits at a closed node until the cluster has had a token: the first one comes by itself.
// Without that, the first calls would be refused. While members of an earlier version are there, nothing can be
// said about a token, and the caller is not told that it is wrong.
func (g *Gate) awaitFirstToken(ctx context.Context) *trivetpb.Problem {
	if !g.requireToken {
		return nil
	}
	if p := g.AwaitLevel(ctx, store.LevelTokens, "API tokens"); p != nil || g.Tokens().Ever() {
		return p
	}
	await(ctx, func() bool { return g.Tokens().Ever() })
	if !g.Tokens().Ever() {
		return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: "the cluster has no token yet: try again"}
	}
	return nil
}

// Unauthenticated returns the problem of a caller without a valid token.
func Unauthenticated(format string, args ...any) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_UNAUTHENTICATED, Detail: fmt.Sprintf(format, args...)}
}

// May runs a check by the caller's token as it is now; a nil caller may do everything. A read must call it after it
// has read the data, and before it answers: see store.APITokens.
func (g *Gate) May(caller *access.Token, check func(*access.Token) *trivetpb.Problem) *trivetpb.Problem {
	if caller == nil {
		return nil
	}
	now := g.Tokens().Find(caller.Id)
	if now == nil {
		return Unauthenticated("the token %s was revoked, or has ended: an admin makes a new one with trivet token create", access.FormatID(caller.Id))
	}
	return check(now)
}

// Sign puts the caller's token on commands, for the state machine to decide by.
func Sign(caller *access.Token, commands []*trivetpb.Command) {
	if caller != nil {
		for _, command := range commands {
			command.Token = caller.Id
		}
	}
}

// ReadsLease returns what a token lacks to see the lease and these keys of it.
func ReadsLease(t *access.Token, l *store.LeaseInfo, keys []string) *trivetpb.Problem {
	switch {
	case l.Lock != "":
		if p := t.One(access.Locks, []byte(l.Lock), access.Read); p != nil {
			return p
		}
	case l.Pool != "":
		if p := t.One(access.Pools, []byte(l.Pool), access.Read); p != nil {
			return p
		}
	case !t.Owns(l.Owner):
		return t.NotOwner("this lease")
	}
	for _, key := range keys {
		if p := t.One(access.Keys, []byte(key), access.Read); p != nil {
			return p
		}
	}
	return nil
}

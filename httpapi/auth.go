package httpapi

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"trivet/httpapi/internal/listen"
	"trivet/internal/access"
	"trivet/internal/server/gate"
	"trivet/internal/tlsconn"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// Authentication and authorization
//
// A caller presents an API token as `Authorization: Bearer tv1.…`. Without that header, and if
// Config.RequireToken is set, the token bound to its client certificate applies, if any. Tokens are replicated
// state, so each member looks them up locally.
//
//   - A write is authorized when it is applied (store/apply_permissions.go): every command carries its caller's token ID
//     (call.propose). It is also checked here, to keep forbidden writes out of the log.
//   - A read is authorized here (call.may), before it touches the store and again before it responds. See
//     gate.May.
//   - Other requests declare their requirement in the route table: see need.
//
// A caller without a token may do nothing if Config.RequireToken is set, and everything otherwise. In both
// cases a presented token must be valid, unless the cluster has never had any. A member that has just started
// knows no tokens, so it catches up before it rejects one.

// need is the permission that a route requires.
type need int

const (
	// needsRule leaves the decision to the token's rules for the keys, locks and pools in the request. The
	// handler checks reads with call.may; the state machine checks writes.
	needsRule need = iota
	// needsToken accepts any valid token.
	needsToken
	needsAdmin
	// needsJoin accepts an admin token or a join token, which the handler consumes.
	needsJoin
	needsMetrics
	// needsNothing accepts unauthenticated callers.
	needsNothing
)

const bearer = "Bearer "

// authenticate identifies the caller, and rejects the request if the caller lacks the route's permission.
func (c *call) authenticate(needs need) *trivetpb.Problem {
	var p *trivetpb.Problem
	if c.caller = c.lastCaller(); c.caller == nil {
		p = c.findCaller(needs)
	}
	switch {
	case needs == needsNothing:
		return nil
	case p != nil:
		if p.Code == trivetpb.Code_UNAUTHENTICATED {
			c.set("Www-Authenticate", `Bearer realm="trivet"`)
		}
		return p
	case c.caller == nil:
		return nil
	case needs == needsJoin && c.caller.Join:
		return nil // the state machine decides whether the token is still usable (useJoinToken)
	case needs == needsAdmin, needs == needsJoin:
		return c.mayAdminister()
	case needs == needsMetrics:
		return c.caller.ForMetrics()
	}
	return nil
}

// findCaller sets c.caller from the request's token or client certificate.
func (c *call) findCaller(needs need) *trivetpb.Problem {
	text, p := bearerToken(c.r.Header, c.srv.cfg.RequireToken)
	switch {
	case p != nil:
		return p
	case text != "":
		return c.identify(text, nil, needs != needsNothing)
	case !c.srv.cfg.RequireToken:
		return nil
	}
	if identities := c.certificateIdentities(); len(identities) > 0 {
		return c.identify("", identities, needs != needsNothing)
	}
	if needs == needsNothing {
		return nil
	}
	return gate.Unauthenticated("a token is missing: send Authorization: Bearer tv1.…, or pass --token-file to the trivet command; an admin can create one with trivet token create")
}

// mayAdminister requires an admin token. Admin calls can have effects outside the state machine, so the token
// is checked again after a read barrier: it may have been revoked through another member.
func (c *call) mayAdminister() *trivetpb.Problem {
	if p := c.caller.ForAdmin(); p != nil {
		return p
	}
	if p := c.awaitRead(raftnode.ReadOptions{}); p != nil {
		return p
	}
	c.fresh = false // omit the freshness headers
	return c.may((*access.Token).ForAdmin)
}

// bearerToken returns the request's bearer token, or "". Unless a token is required, other credentials are
// ignored, because they may be meant for a proxy.
func bearerToken(h http.Header, required bool) (string, *trivetpb.Problem) {
	values := h["Authorization"]
	if len(values) == 0 {
		return "", nil
	}
	text := values[0]
	if len(text) > len(bearer) && strings.EqualFold(text[:len(bearer)], bearer) {
		text = strings.TrimSpace(text[len(bearer):])
		if access.IsSecret(text) && len(values) == 1 {
			return text, nil
		}
		if required && len(values) == 1 {
			return "", gate.Unauthenticated("the token lacks the tv1. prefix: use the whole line printed by trivet token create, not a join token, a token name or a file name")
		}
	}
	if required {
		return "", gate.Unauthenticated("the Authorization header is malformed: send exactly one, as Bearer tv1.…")
	}
	return "", nil
}

// certificateIdentities returns the identities of the connection's client certificate, if any.
func (c *call) certificateIdentities() []string {
	if c.conn != nil {
		if secured, ok := c.conn.Conn.(*tlsconn.Conn); ok {
			return access.Identities(secured.ConnectionState())
		}
	}
	return nil
}

// identify sets c.caller to the token with this text or, if text is empty, to the token bound to the
// certificate identities. If ask is set and this member does not know the token, it first catches up with the
// cluster. ask is false for routes that need no token, because a health check must not wait for the cluster.
func (c *call) identify(text string, identities []string, ask bool) (p *trivetpb.Problem) {
	if c.caller = cachedCaller(c.srv.cfg.TokenCache, c.resource, text, identities); c.caller != nil {
		return nil
	}
	tokens := c.srv.gate.Tokens()
	var begin func() context.Context
	if ask {
		begin = c.begin
	}
	var found *access.Token
	if text != "" {
		found, p = c.srv.gate.Identify(text, begin)
	} else {
		found, p = c.srv.gate.IdentifyCertificate(identities, begin)
	}
	if p != nil {
		return p
	}
	c.caller = found
	if c.conn != nil && found != nil && text != "" {
		c.conn.Credentials.Store(&identified{c.r.Header["Authorization"][0], tokens, found})
	}
	return nil
}

// lastCaller returns the connection's cached token, or nil if the Authorization header or the set of tokens has
// changed.
func (c *call) lastCaller() *access.Token {
	if c.conn == nil {
		return nil
	}
	last, _ := c.conn.Credentials.Load().(*identified)
	if last == nil || listen.Authorization(c.w, c.r) != last.header || last.tokens != c.srv.gate.Tokens() {
		return nil
	}
	return last.caller
}

// identified caches the last valid token of a connection. It is stale once the store's tokens change.
type identified struct {
	header string // the value of the Authorization header
	tokens *store.APITokens
	caller *access.Token
}

// may runs a check against the current state of the caller's token: see gate.May.
func (c *call) may(check func(*access.Token) *trivetpb.Problem) *trivetpb.Problem {
	return c.srv.gate.May(c.caller, check) // do not update c.caller: a batch's writes read it concurrently
}

// permitted removes the elements of list that fail the check for the caller's token. It modifies list in place.
func permitted[T any](c *call, list []T, check func(*access.Token, T) *trivetpb.Problem) ([]T, *trivetpb.Problem) {
	p := c.may(func(t *access.Token) *trivetpb.Problem {
		list = slices.DeleteFunc(list, func(element T) bool { return check(t, element) != nil })
		return nil
	})
	return list, p
}

func (c *call) mayRead(kind access.Kind, name []byte) *trivetpb.Problem {
	return c.may(func(t *access.Token) *trivetpb.Problem { return t.One(kind, name, access.Read) })
}

func (c *call) mayReadRange(keys *trivetpb.KeyRange) *trivetpb.Problem {
	return c.may(func(t *access.Token) *trivetpb.Problem { return t.Range(keys, access.Read) })
}

func (c *call) mayDo(op *trivetpb.Op) *trivetpb.Problem {
	return c.may(func(t *access.Token) *trivetpb.Problem { return t.Op(op) })
}

// firstProblem returns the first problem that is not nil.
func firstProblem(problems ...*trivetpb.Problem) *trivetpb.Problem {
	for _, p := range problems {
		if p != nil {
			return p
		}
	}
	return nil
}

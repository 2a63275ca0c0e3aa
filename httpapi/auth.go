package httpapi

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"trivet/httpapi/internal/listen"
	"trivet/internal/access"
	"trivet/internal/gate"
	"trivet/internal/tlsconn"
	"trivet/raftnode"
	"trivet/store"
	"trivet/trivetpb"
)

// Who sends a request, and what they may do.
//
// A caller shows an API token: `Authorization: Bearer tv1.…`. The tokens are in the replicated state.
// So each node has them, and looks them up without asking anybody. A request without that header uses
// the token that is bound to its client certificate, if any.
//
//   - What a write needs is decided when it is applied (store/apitoken.go): every command carries the
//     id of its caller's token (call.propose). A write that the token does not allow now is refused
//     here already, so that it does not fill the log.
//   - A read is authorized here (call.may), before it touches the store and again before it responds.
//     See gate.May.
//   - What a request needs that is neither is in the table of routes: see need.
//
// A caller without a token may do everything if the node asks for none (Config.RequireToken), and
// nothing otherwise. A token that is shown must be valid in both cases, unless the cluster has never had any.
// A node that has just started knows of none, so it asks the cluster first.

// need says what a request needs beside what it names.
type need int

const (
	// needsRule: the token's rules decide, by the keys, locks and pools that the request names. The
	// handler asks call.may for a read; the state machine decides about a write.
	needsRule need = iota
	// needsToken: any valid token.
	needsToken
	needsAdmin
	// needsJoin: an admin, or whoever has a join token. The handler uses the token up.
	needsJoin
	needsMetrics
	// needsNothing: everybody is answered.
	needsNothing
)

const bearer = "Bearer "

// authenticate finds out who sends the request, and refuses it if that is not enough.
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
		return nil // the state machine decides (useJoinToken)
	case needs == needsAdmin, needs == needsJoin:
		return c.mayAdminister()
	case needs == needsMetrics:
		return c.caller.ForMetrics()
	}
	return nil
}

// findCaller sets c.caller by the token that the request shows, or returns why there is none.
func (c *call) findCaller(needs need) *trivetpb.Problem {
	text, p := shownToken(c.r.Header, c.srv.cfg.RequireToken)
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
	if p := c.srv.gate.AwaitLevel(c.begin(), store.LevelTokens, "API tokens"); p != nil {
		return p // callers need no token yet, and go to the other nodes
	}
	return gate.Unauthenticated("a token is missing: send Authorization: Bearer tv1.…, or pass --token-file to the trivet command; an admin can create one with trivet token create")
}

// mayAdminister refuses whoever is no admin. Such a call may change what is not in the state machine, so the
// token is looked at when this node has all that was committed: it may have been revoked on another one.
func (c *call) mayAdminister() *trivetpb.Problem {
	if p := c.caller.ForAdmin(); p != nil {
		return p
	}
	if p := c.awaitRead(raftnode.ReadOptions{}); p != nil {
		return p
	}
	c.fresh = false // the answer is not that of a read
	return c.may((*access.Token).ForAdmin)
}

// shownToken returns the token that the request shows; "" if there is none. An Authorization header of
// another kind is for a proxy in front, unless this node asks for a token.
func shownToken(h http.Header, required bool) (string, *trivetpb.Problem) {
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

// identify sets c.caller to the token with this text or, if it is empty, to the one bound to the
// certificate identities. With ask, it asks the cluster about a token that this node does not know; a
// health check must not wait for that.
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

// lastCaller returns the caller who last showed a valid token on the connection, if this request has the
// same header, as most have; nil otherwise.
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

// identified is the last valid token that was shown on a connection. It is valid for as long as the store
// has the same tokens.
type identified struct {
	header string // Authorization
	tokens *store.APITokens
	caller *access.Token
}

// may runs a check by the caller's token as it is now: see gate.May.
func (c *call) may(check func(*access.Token) *trivetpb.Problem) *trivetpb.Problem {
	return c.srv.gate.May(c.caller, check) // c.caller stays: the writes of a batch read it at the same time
}

// permitted removes the elements of a list that fail the check for the caller's token.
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

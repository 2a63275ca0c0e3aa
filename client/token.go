package client

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"trivet/client/internal/apitoken"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// Token describes an API token at the time it was read. It does not include the secret.
type Token struct {
	// ID consists of 16 hexadecimal digits. It also appears in the full token, tv1.ID.SECRET.
	ID string
	// Name is the owner of the leases, sessions and idempotency keys created with the token. Tokens
	// with the same name share them.
	Name  string
	Rules []TokenRule
	// Admin grants all permissions. Metrics grants access to the members' metrics.
	Admin, Metrics bool
	// Join marks a token that only allows one new member to join. UsedBy is that member's ID, or
	// empty if the token is unused.
	Join   bool
	UsedBy string
	// Age is the time since the token was created. Remaining is the time until it expires, or 0 if
	// it never does.
	Age, Remaining time.Duration
	// Certificate is the identity given to [Client.TokenBind], or empty if the token has a secret.
	Certificate string
}

// TokenRule grants a permission on all names with a prefix. The longest matching prefix wins, and
// access is denied if no rule matches.
type TokenRule struct {
	// Of selects the kind of names.
	Of RuleKind
	// Prefix selects the names. For indexes and queues, "NAME/" matches exactly one name.
	Prefix string
	// All selects every name, in place of a Prefix.
	All   bool
	Right Right
}

// RuleKind is the kind of resource that a TokenRule applies to.
type RuleKind string

const (
	RuleOfKeys  RuleKind = "keys"
	RuleOfLocks RuleKind = "locks" // includes elections
	RuleOfPools RuleKind = "pools"
	// RuleOfOnePool applies only to the pool whose name is Prefix.
	RuleOfOnePool RuleKind = "pool"
	// RuleOfIndexes with RightWrite permits creating and dropping indexes with matching names, on keys
	// that the token may write.
	RuleOfIndexes RuleKind = "indexes"
	// RuleOfEnqueue with RightWrite permits adding jobs to queues with matching names, but not reading
	// or receiving them.
	RuleOfEnqueue RuleKind = "enqueue"
)

// Right is the permission that a TokenRule grants.
type Right string

const (
	RightNone  Right = "none"
	RightRead  Right = "read"
	RightWrite Right = "write" // includes read
)

// NewToken describes a token to create. Only Name is required.
type NewToken struct {
	Name                 string
	Rules                []TokenRule
	Admin, Metrics, Join bool
	// TTL is the token's lifetime, from one second to ten years, or 0 for no expiry. It is required
	// for join tokens.
	TTL time.Duration
}

// TokenCreate creates an API token and returns its secret, for use as Config.Token. It requires an
// admin token. The client generates the secret and sends only its hash, so it cannot be retrieved
// later. After [ErrUnknown], an unusable token may have been created; Tokens lists it.
func (c *Client) TokenCreate(ctx context.Context, t NewToken) (secret string, created Token, err error) {
	var random [32]byte
	_, _ = rand.Read(random[:]) // never fails
	secret, hash := apitoken.New(random)
	if created, err = c.createToken(ctx, t, apijson.NewToken{Hash: &hash}); err != nil {
		return "", Token{}, err
	}
	return secret, created, nil
}

// TokenBind creates an API token without a secret, and binds it to a certificate identity: "CN=NAME",
// "DNS=NAME" or "URI=URI". A request that has no token uses this one if its client certificate has
// that name and was issued by a client CA of the member. An identity can be bound to one token at a
// time, until [Client.TokenRevoke]. Repeating the call renews the binding if t.TTL is set. TokenBind
// requires an admin token.
func (c *Client) TokenBind(ctx context.Context, identity string, t NewToken) (Token, error) {
	return c.createToken(ctx, t, apijson.NewToken{Certificate: &identity})
}

// TokenRebind is like [Client.TokenBind], but also replaces the permissions of an existing binding
// with the same name. Its clients are not interrupted.
func (c *Client) TokenRebind(ctx context.Context, identity string, t NewToken) (Token, error) {
	return c.createToken(ctx, t, apijson.NewToken{Certificate: &identity, Replace: true})
}

// createToken creates a token. doc says how clients authenticate as it.
func (c *Client) createToken(ctx context.Context, t NewToken, doc apijson.NewToken) (Token, error) {
	op := "create a token " + strconv.Quote(t.Name)
	doc.Name, doc.Admin, doc.Metrics, doc.Join = &t.Name, t.Admin, t.Metrics, t.Join
	if t.TTL != 0 {
		if e := checkTTL(op, t.TTL); e != nil {
			return Token{}, e
		}
		doc.TTL = new(apijson.Duration(roundTTL(t.TTL)))
	}
	for _, rule := range t.Rules {
		sent := apijson.NewRule(string(rule.Of), rule.Prefix, string(rule.Right))
		sent.All = rule.All
		if kind, _ := sent.Target(); kind == "" {
			return Token{}, refusal(op, trivetpb.Code_BAD_REQUEST, "rule must apply to keys, locks, pools, pool, indexes or enqueue, not %q", string(rule.Of))
		}
		if rule.All == (rule.Prefix != "") {
			return Token{}, refusal(op, trivetpb.Code_BAD_REQUEST, "a rule must have either a Prefix or All")
		}
		doc.Rules = append(doc.Rules, sent)
	}
	r := &request{op: op, method: http.MethodPost, path: tokensPath, write: true, wantsSession: true, kind: otherCall, key: op}
	r.setJSON(doc)
	created := expectJSON(r, "id or name", isToken)
	if err := c.do(ctx, r); err != nil {
		return Token{}, err
	}
	return tokenOf(*created), nil
}

// Tokens returns all API tokens, sorted by ID. It requires an admin token.
func (c *Client) Tokens(ctx context.Context, opts ...Freshness) ([]Token, error) {
	r := &request{op: "tokens", method: http.MethodGet, path: tokensPath}
	p := freshnessParams(opts)
	if e := p.addFreshness(r.op, c.Revision(), &r.query); e != nil {
		return nil, e
	}
	doc := expectJSON(r, "complete list of tokens", func(j *apijson.Tokens) bool { return isPage(j.Tokens, "", isToken) })
	if err := c.do(ctx, r); err != nil {
		return nil, err
	}
	return apijson.Map(doc.Tokens.Slice(), tokenOf), nil
}

// TokenSelf describes the client's own API token. It returns [ErrTokenNotFound] if the client has
// no token and the cluster does not require one.
func (c *Client) TokenSelf(ctx context.Context) (Token, error) {
	r := &request{op: "own token", method: http.MethodGet, path: tokensPath + "/self"}
	own := expectJSON(r, "id or name", isToken)
	if err := c.do(ctx, r); err != nil {
		return Token{}, noToken(err)
	}
	return tokenOf(*own), nil
}

// TokenRevoke revokes an API token, given its ID or full text. Afterwards no member applies writes
// made with the token, and its watches are terminated. TokenRevoke requires an admin token and
// returns [ErrTokenNotFound] if the token does not exist.
func (c *Client) TokenRevoke(ctx context.Context, id string) error {
	if rest, whole := strings.CutPrefix(id, apitoken.Prefix); whole {
		id, _, _ = strings.Cut(rest, ".") // keep the secret out of paths and errors
	}
	op := "revoke token " + strconv.Quote(id)
	if id == "" {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "missing token ID")
	}
	r := &request{op: op, method: http.MethodDelete, path: tokensPath + "/" + url.PathEscape(id), write: true, wantsSession: true, kind: otherCall, key: op}
	expectJSON(r, "revoked", func(j *apijson.Revoked) bool { return j.Revoked })
	return noToken(c.do(ctx, r))
}

// noToken changes the code not_found to token_not_found.
func noToken(err error) error {
	if e, ok := err.(*Error); ok && e.Code == trivetpb.Code_NOT_FOUND.Info().Name {
		e.Code = codeTokenNotFound
	}
	return err
}

func isToken(j *apijson.Token) bool { return j.ID != "" && j.Name != "" }

func tokenOf(j apijson.Token) Token {
	return Token{
		ID: j.ID, Name: j.Name, Admin: j.Admin, Metrics: j.Metrics, Join: j.Join, UsedBy: apijson.Value(j.UsedBy),
		Age: time.Duration(j.Age), Remaining: time.Duration(apijson.Value(j.Remaining)), Certificate: j.Certificate,
		Rules: apijson.Map(j.Rules, func(r apijson.Rule) TokenRule {
			kind, prefix := r.Target()
			return TokenRule{Of: RuleKind(kind), Prefix: prefix, All: prefix == "" && RuleKind(kind) != RuleOfOnePool, Right: Right(r.Right)}
		}),
	}
}

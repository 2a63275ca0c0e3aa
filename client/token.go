package client

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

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
	if created, err = c.createToken(ctx, t, credentialJSON{Hash: hash}); err != nil {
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
	return c.createToken(ctx, t, credentialJSON{Certificate: &identity})
}

// TokenRebind is like [Client.TokenBind], but also replaces the permissions of an existing binding
// with the same name. Its clients are not interrupted.
func (c *Client) TokenRebind(ctx context.Context, identity string, t NewToken) (Token, error) {
	return c.createToken(ctx, t, credentialJSON{Certificate: &identity, Replace: true})
}

func (c *Client) createToken(ctx context.Context, t NewToken, credential credentialJSON) (created Token, _ error) {
	op := "create a token " + strconv.Quote(t.Name)
	doc := newTokenJSON{Name: t.Name, Rules: []apijson.Rule{}, Admin: t.Admin, Metrics: t.Metrics, Join: t.Join, credentialJSON: credential}
	if t.TTL != 0 {
		if e := checkTTL(op, t.TTL); e != nil {
			return Token{}, e
		}
		doc.TTL = roundTTL(t.TTL).String()
	}
	for _, rule := range t.Rules {
		sent, ok := rule.json()
		if !ok {
			return Token{}, refusal(op, trivetpb.Code_BAD_REQUEST, "rule must apply to keys, locks, pools, pool, indexes or enqueue, not %q", string(rule.Of))
		}
		if rule.All == (rule.Prefix != "") {
			return Token{}, refusal(op, trivetpb.Code_BAD_REQUEST, "a rule must have either a Prefix or All")
		}
		doc.Rules = append(doc.Rules, sent)
	}
	r := &request{op: op, method: http.MethodPost, path: tokensPath, write: true, wantsSession: true, kind: otherCall, key: op}
	r.setJSON(doc)
	r.decode = func(a *response) (err error) {
		created, err = tokenOf(a)
		return err
	}
	if err := c.do(ctx, r); err != nil {
		return Token{}, err
	}
	return created, nil
}

// Tokens returns all API tokens, sorted by ID. It requires an admin token.
func (c *Client) Tokens(ctx context.Context, opts ...Freshness) ([]Token, error) {
	r := &request{op: "tokens", method: http.MethodGet, path: tokensPath}
	p := freshnessParams(opts)
	if e := p.addFreshness(r.op, c.Revision(), &r.query); e != nil {
		return nil, e
	}
	var tokens []Token
	r.decode = func(a *response) error {
		var doc struct {
			Tokens *[]tokenJSON `json:"tokens"`
		}
		if err := decodeJSON(a, &doc); err != nil {
			return err
		}
		if doc.Tokens == nil {
			return missing("tokens")
		}
		tokens = nil
		for i := range *doc.Tokens {
			t, err := (*doc.Tokens)[i].token()
			if err != nil {
				return err
			}
			tokens = append(tokens, t)
		}
		return nil
	}
	if err := c.do(ctx, r); err != nil {
		return nil, err
	}
	return tokens, nil
}

// TokenSelf describes the client's own API token. It returns [ErrTokenNotFound] if the client has
// no token and the cluster does not require one.
func (c *Client) TokenSelf(ctx context.Context) (Token, error) {
	r := &request{op: "own token", method: http.MethodGet, path: tokensPath + "/self"}
	var own Token
	r.decode = func(a *response) (err error) {
		own, err = tokenOf(a)
		return err
	}
	if err := c.do(ctx, r); err != nil {
		return Token{}, noToken(err)
	}
	return own, nil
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
	r.decode = func(a *response) error {
		var doc struct {
			Revoked bool `json:"revoked"`
		}
		if err := decodeJSON(a, &doc); err != nil {
			return err
		}
		if !doc.Revoked {
			return missing("revoked")
		}
		return nil
	}
	return noToken(c.do(ctx, r))
}

// noToken changes the code not_found to token_not_found.
func noToken(err error) error {
	if e, ok := err.(*Error); ok && e.Code == trivetpb.Code_NOT_FOUND.Info().Name {
		e.Code = codeTokenNotFound
	}
	return err
}

type newTokenJSON struct {
	Name    string         `json:"name"`
	Rules   []apijson.Rule `json:"rules"`
	Admin   bool           `json:"admin"`
	Metrics bool           `json:"metrics"`
	Join    bool           `json:"join"`
	TTL     string         `json:"ttl,omitempty"`
	credentialJSON
}

// credentialJSON says how clients authenticate as a new token. Either Hash or Certificate is set; Replace
// applies only to the latter.
type credentialJSON struct {
	Hash        string  `json:"hash,omitempty"`
	Certificate *string `json:"certificate,omitempty"`
	Replace     bool    `json:"replace,omitempty"`
}

// json returns the JSON form of the rule; false if its kind is unknown.
func (r TokenRule) json() (j apijson.Rule, ok bool) {
	j.Right, j.All = string(r.Right), r.All
	text := utf8.ValidString(r.Prefix)
	switch {
	case r.Of == RuleOfKeys && text:
		j.Keys = &r.Prefix
	case r.Of == RuleOfKeys:
		j.Keys64 = []byte(r.Prefix)
	case r.Of == RuleOfLocks && text:
		j.Locks = &r.Prefix
	case r.Of == RuleOfLocks:
		j.Locks64 = []byte(r.Prefix)
	case r.Of == RuleOfPools:
		j.Pools = &r.Prefix
	case r.Of == RuleOfOnePool:
		j.Pool = &r.Prefix
	case r.Of == RuleOfIndexes:
		j.Indexes = &r.Prefix
	case r.Of == RuleOfEnqueue:
		j.Enqueue = &r.Prefix
	default:
		return j, false
	}
	return j, true
}

func ruleOf(j *apijson.Rule) TokenRule {
	r := TokenRule{Right: Right(j.Right)}
	switch {
	case j.Keys != nil:
		r.Of, r.Prefix = RuleOfKeys, *j.Keys
	case j.Keys64 != nil:
		r.Of, r.Prefix = RuleOfKeys, string(j.Keys64)
	case j.Locks != nil:
		r.Of, r.Prefix = RuleOfLocks, *j.Locks
	case j.Locks64 != nil:
		r.Of, r.Prefix = RuleOfLocks, string(j.Locks64)
	case j.Pools != nil:
		r.Of, r.Prefix = RuleOfPools, *j.Pools
	case j.Pool != nil:
		r.Of, r.Prefix = RuleOfOnePool, *j.Pool
	case j.Indexes != nil:
		r.Of, r.Prefix = RuleOfIndexes, *j.Indexes
	case j.Enqueue != nil:
		r.Of, r.Prefix = RuleOfEnqueue, *j.Enqueue
	}
	r.All = r.Prefix == "" && r.Of != RuleOfOnePool
	return r
}

type tokenJSON struct {
	ID        string           `json:"id"`
	Name      string           `json:"name"`
	Admin     bool             `json:"admin"`
	Metrics   bool             `json:"metrics"`
	Rules     []apijson.Rule   `json:"rules"`
	Age       apijson.Duration `json:"age"`
	Remaining apijson.Duration `json:"remaining"`
	Join      bool             `json:"join"`
	UsedBy    string           `json:"used_by"`

	Certificate string `json:"certificate"`
}

func (j *tokenJSON) token() (Token, error) {
	if j.ID == "" || j.Name == "" {
		return Token{}, missing("id or name")
	}
	t := Token{
		ID: j.ID, Name: j.Name, Admin: j.Admin, Metrics: j.Metrics, Join: j.Join, UsedBy: j.UsedBy,
		Age: time.Duration(j.Age), Remaining: time.Duration(j.Remaining), Certificate: j.Certificate,
	}
	for i := range j.Rules {
		t.Rules = append(t.Rules, ruleOf(&j.Rules[i]))
	}
	return t, nil
}

func tokenOf(a *response) (Token, error) {
	var doc tokenJSON
	if err := decodeJSON(a, &doc); err != nil {
		return Token{}, err
	}
	return doc.token()
}

package httpapi

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"net/http"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/access"
	"trivet/store"
	"trivet/trivetpb"
)

// tokensPrefix is the part of a path before a token's id.
const tokensPrefix = "/v1/tokens/"

// tokenBytes is the longest document of a new token: all prefixes, each byte as an escape.
const tokenBytes = 64 << 10

// The indexes in tokenFields.
const (
	tokenName = iota
	tokenRules
	tokenAdmin
	tokenMetrics
	tokenJoin
	tokenTTL
	tokenHash
	tokenCertificate
	tokenReplace
)

var tokenFields = []string{
	tokenName: "name", tokenRules: "rules", tokenAdmin: "admin", tokenMetrics: "metrics", tokenJoin: "join", tokenTTL: "ttl", tokenHash: "hash",
	tokenCertificate: "certificate", tokenReplace: "replace",
}

// The indexes in ruleFields.
const (
	ruleKeys = iota
	ruleKeys64
	ruleLocks
	ruleLocks64
	rulePools
	rulePool
	ruleIndexes
	ruleEnqueue
	ruleRight
)

var ruleFields = []string{
	ruleKeys: "keys", ruleKeys64: "keys64", ruleLocks: "locks", ruleLocks64: "locks64", rulePools: "pools",
	rulePool: "pool", ruleIndexes: "indexes", ruleEnqueue: "enqueue", ruleRight: "right",
}

// rights maps the names of permissions to their values.
var rights = map[string]access.Right{"none": access.None, "read": access.Read, "write": access.Write}

// decodeToken decodes a new API token. needsSecret is set if it has neither a hash nor a certificate.
func decodeToken(body jsonBody) (create *trivetpb.TokenCreate, needsSecret bool, _ *trivetpb.Problem) {
	token := &trivetpb.APIToken{}
	create = &trivetpb.TokenCreate{Token: token}
	given, p := body.decode(tokenBytes, form{tokenFields, strictjson.Fields(tokenName), func(d *decoder, place int) (err *strictjson.Error) {
		switch place {
		case tokenName:
			token.Name, err = d.Text()
		case tokenRules:
			err = d.Array(func() *strictjson.Error {
				if err := d.countElement(); err != nil {
					return err
				}
				rule, err := d.decodeRule()
				if len(token.Rules) <= store.MaxAPITokenRules {
					token.Rules = append(token.Rules, rule)
				}
				return err
			})
		case tokenAdmin:
			token.Admin, err = d.Bool()
		case tokenMetrics:
			token.Metrics, err = d.Bool()
		case tokenJoin:
			token.Join, err = d.Bool()
		case tokenReplace:
			create.Replace, err = d.Bool()
		case tokenTTL:
			create.TtlMs, err = d.duration(minTTL, maxTTL)
		case tokenCertificate:
			if token.Certificate, err = d.Text(); err == nil && !access.IsIdentity(token.Certificate) {
				err = d.Fail("must be CN=NAME, DNS=NAME or URI=URI")
			}
		case tokenHash:
			var text string
			if text, err = d.Text(); err != nil {
				return err
			}
			var bad error
			if token.Hash, bad = hex.DecodeString(text); bad != nil {
				err = d.Fail("must be the SHA-256 of the secret's bytes, in hexadecimal digits")
			}
		}
		return err
	}})
	if given.Has(tokenCertificate) && !given.Has(tokenHash) {
		token.Hash = access.IdentityHash(token.Certificate)
	}
	return create, !given.Has(tokenHash) && !given.Has(tokenCertificate), p
}

func (d *decoder) decodeRule() (*trivetpb.AccessRule, *strictjson.Error) {
	d.SkipSpace()
	at := d.Pos
	rule := &trivetpb.AccessRule{}
	seen, err := d.Object(ruleFields, func(place int) (err *strictjson.Error) {
		switch place {
		case ruleKeys, ruleLocks:
			rule.Prefix, err = d.bytes(fieldPrefix)
		case ruleKeys64, ruleLocks64:
			rule.Prefix, err = d.bytes(fieldPrefix64)
		case rulePools, rulePool, ruleIndexes, ruleEnqueue:
			rule.Prefix, err = d.Raw()
		case ruleRight:
			rule.Right, err = named(d, rights, "none, read or write")
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	switch {
	case seen.Has(ruleIndexes):
		rule.Kind = access.Indexes
	case seen.Has(ruleEnqueue):
		rule.Kind = access.Enqueue
	case seen.Has(rulePools) || seen.Has(rulePool):
		rule.Kind, rule.Exact = access.Pools, seen.Has(rulePool)
	case seen.Has(ruleLocks) || seen.Has(ruleLocks64):
		rule.Kind = access.Locks
	}
	if rule.Kind == access.Indexes || rule.Kind == access.Enqueue { // in "pools", releases take a slash literally
		rule.Prefix, rule.Exact = bytes.CutSuffix(rule.Prefix, []byte("/"))
	}
	which := seen &^ strictjson.Fields(ruleRight)
	if seen.Has(ruleRight) && which != 0 && which&(which-1) == 0 {
		return rule, nil
	}
	d.Pos = at
	return nil, d.Fail(`must have a right, and a prefix as keys, locks, pools, pool, indexes or enqueue: {"keys":"app/","right":"write"}`)
}

// createToken serves POST /v1/tokens. The answer has the secret, which nobody can read again. A caller
// that sends a hash has made the secret itself, and a token that is bound to a certificate has none.
func (s *Server) createToken(c *call) *trivetpb.Problem {
	create, needsSecret, p := decodeToken(c.readJSON)
	if p != nil {
		return p
	}
	c.describeToken(create.Token, create.TtlMs)
	if create.Token.Admin && len(create.Token.Rules) > 0 {
		return badRequest("rules cannot restrict an admin token: omit either admin or the rules")
	}
	secret := ""
	if needsSecret {
		if c.id.key != "" || c.id.session != 0 {
			return badRequest("a retry could not return the secret again: generate the secret yourself and send its hash, or omit Idempotency-Key and Trivet-Session")
		}
		var random [32]byte
		_, _ = rand.Read(random[:]) // never fails
		text, hash := access.Secret(random)
		secret, create.Token.Hash = text, hash[:]
	}
	token, p := c.proposeToken(&trivetpb.Command{Command: &trivetpb.Command_TokenCreate{TokenCreate: create}})
	if p != nil {
		return p
	}
	if token.Certificate != "" && create.TtlMs != 0 && max(token.DeadlineMs, token.CreatedMs)-token.CreatedMs != create.TtlMs {
		// Below that level, the command has left the existing binding as it was.
		if p := s.gate.AwaitLevel(c.begin(), store.LevelRebind, "changing the lifetime of a certificate binding"); p != nil {
			return p
		}
	}
	c.set("Location", tokensPrefix+access.FormatID(token.Id))
	c.answer(http.StatusCreated, jsonType, encodeToken(token, secret, s.node.Store().ClockMS()))
	return nil
}

// proposeToken is proposeOne for commands on API tokens.
func (c *call) proposeToken(command *trivetpb.Command) (*trivetpb.APIToken, *trivetpb.Problem) {
	if p := store.CheckCommand(command, c.srv.limits); p != nil {
		return nil, p
	}
	result, p := proposeFor(c, (*trivetpb.Result).GetToken, command)
	return result.GetToken(), p
}

// listTokens serves GET /v1/tokens.
func (s *Server) listTokens(c *call) *trivetpb.Problem {
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	doc := c.newDocument(jsonType)
	doc.writeTokens(c.revision, s.node.Store().APITokens(), s.node.Store().ClockMS())
	doc.end()
	return nil
}

// ownToken serves GET /v1/tokens/self: what the caller's token allows.
func (s *Server) ownToken(c *call) *trivetpb.Problem {
	if p := noPrecondition(c.r.Header); p != nil {
		return p
	}
	if c.caller == nil {
		return &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Detail: "the request has no token; this member does not require one"}
	}
	c.answer(http.StatusOK, jsonType, encodeToken(c.caller.APIToken, "", s.node.Store().ClockMS()))
	return nil
}

// revokeToken serves DELETE /v1/tokens/{id}.
func (s *Server) revokeToken(c *call) *trivetpb.Problem {
	if p := c.noBody(); p != nil {
		return p
	}
	id, err := access.ParseID(c.pathVariable("{id}"))
	if err != nil {
		return badRequest("the path must end in the id of a token: %v", err)
	}
	token, p := c.proposeToken(&trivetpb.Command{Command: &trivetpb.Command_TokenRevoke{TokenRevoke: &trivetpb.TokenRevoke{Id: id}}})
	if p != nil {
		return p
	}
	c.describeToken(token, 0)
	b := appendText([]byte(`{"revoked":true,`), "id", access.FormatID(token.Id))
	b = appendText(append(b, ','), "name", token.Name)
	c.answer(http.StatusOK, jsonType, append(b, '}', '\n'))
	return nil
}

// appendToken appends the fields of a token.
func appendToken(b []byte, t *trivetpb.APIToken, clock uint64) []byte {
	b = appendText(b, "id", access.FormatID(t.Id))
	b = appendText(append(b, ','), "name", t.Name)
	b = appendBool(b, `,"admin":`, t.Admin)
	b = appendBool(b, `,"metrics":`, t.Metrics)
	b = append(b, `,"rules":[`...)
	for i, rule := range t.Rules {
		if i > 0 {
			b = append(b, ',')
		}
		name, prefix := access.RuleField(rule)
		b = strictjson.AppendBytes(append(b, '{'), name, prefix)
		for word, right := range rights {
			if right == rule.Right {
				b = appendText(append(b, ','), "right", word)
			}
		}
		b = append(b, '}')
	}
	b = appendDuration(append(b, ']'), `,"age":`, max(clock, t.CreatedMs)-t.CreatedMs)
	if t.DeadlineMs != 0 {
		b = appendDuration(b, `,"remaining":`, max(clock, t.DeadlineMs)-clock)
	}
	if t.Certificate != "" {
		b = appendText(append(b, ','), "certificate", t.Certificate)
	}
	if t.Join {
		b = appendBool(b, `,"join":`, true)
		b = appendText(append(b, ','), "used_by", string(t.UsedBy))
	}
	return b
}

// encodeToken encodes an API token, with its secret unless that is empty.
func encodeToken(token *trivetpb.APIToken, secret string, clockMS uint64) []byte {
	b := []byte{'{'}
	if secret != "" {
		b = append(appendText(b, "token", secret), ',')
	}
	b = appendToken(b, token, clockMS)
	return append(b, '}', '\n')
}

// writeTokens writes a list of API tokens.
func (w *writer) writeTokens(revision uint64, tokens *store.APITokens, clockMS uint64) {
	w.buf.b = appendNumber(w.buf.b, `{"revision":`, revision)
	w.buf.b = append(w.buf.b, `,"tokens":[`...)
	first := true
	for token := range tokens.All() {
		if !first {
			w.buf.b = append(w.buf.b, ',')
		}
		first = false
		w.buf.b = append(appendToken(append(w.buf.b, '{'), token.APIToken, clockMS), '}')
		if !w.out.spill() {
			break
		}
	}
	w.buf.b = append(w.buf.b, ']', '}', '\n')
}

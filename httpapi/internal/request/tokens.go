package request

import (
	"bytes"
	"encoding/hex"

	"trivet/internal/access"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// tokenBytes is the maximum body size for creating a token. It allows for escaped prefixes.
const tokenBytes = 64 << 10

var (
	rights    = map[string]access.Right{"none": access.None, "read": access.Read, "write": access.Write}
	ruleKinds = map[string]access.Kind{
		"keys": access.Keys, "locks": access.Locks, "pools": access.Pools, "pool": access.Pools, "indexes": access.Indexes, "enqueue": access.Enqueue,
	}
)

// Token decodes a new API token. needsSecret is set if it has neither a hash nor a certificate.
func Token(body Body) (create *trivetpb.TokenCreate, needsSecret bool, _ *trivetpb.Problem) {
	var doc apijson.NewToken
	v := body.unmarshal(tokenBytes, &doc)
	token := &trivetpb.APIToken{Name: apijson.Value(doc.Name), Admin: doc.Admin, Metrics: doc.Metrics, Join: doc.Join}
	create = &trivetpb.TokenCreate{Token: token, Replace: doc.Replace, TtlMs: v.duration("ttl", doc.TTL, minTTL, maxTTL)}
	each(v, "rules", doc.Rules, func(r apijson.Rule) { token.Rules = append(token.Rules, v.rule(r)) })
	if doc.Certificate != nil {
		v.check(access.IsIdentity(*doc.Certificate), "certificate: must be CN=NAME, DNS=NAME or URI=URI")
		token.Certificate, token.Hash = *doc.Certificate, access.IdentityHash(*doc.Certificate)
	}
	if doc.Hash != nil {
		var err error
		token.Hash, err = hex.DecodeString(*doc.Hash)
		v.check(err == nil, "hash: must be the SHA-256 of the secret's bytes, in hexadecimal digits")
	}
	v.require("name", doc.Name != nil)
	return create, doc.Hash == nil && doc.Certificate == nil, v.problem
}

func (v *validator) rule(r apijson.Rule) *trivetpb.AccessRule {
	kind, prefix := r.Target()
	right, known := rights[r.Right]
	v.check(known || r.Right == "", ".right: must be none, read or write")
	v.check(known && kind != "", `: must have a right, and a prefix as keys, locks, pools, pool, indexes or enqueue: {"keys":"app/","right":"write"}`)
	v.check(prefix != "" || kind != "pool", ": field pool is empty")
	v.check(prefix != "" || r.All, `: has an empty prefix, which matches every name: give a prefix, or add "all":true if that is intended`)
	v.check(prefix == "" || !r.All, ": field all requires an empty prefix")
	rule := &trivetpb.AccessRule{Kind: ruleKinds[kind], Prefix: []byte(prefix), Exact: kind == "pool", Right: right}
	if rule.Kind == access.Indexes || rule.Kind == access.Enqueue { // a trailing slash selects an exact name
		rule.Prefix, rule.Exact = bytes.CutSuffix(rule.Prefix, []byte("/"))
	}
	return rule
}

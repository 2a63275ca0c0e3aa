package request

import (
	"bytes"
	"encoding/hex"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// tokenBytes is the maximum body size for creating a token. It allows for escaped prefixes.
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
	ruleAll
)

var ruleFields = []string{
	ruleKeys: "keys", ruleKeys64: "keys64", ruleLocks: "locks", ruleLocks64: "locks64", rulePools: "pools",
	rulePool: "pool", ruleIndexes: "indexes", ruleEnqueue: "enqueue", ruleRight: "right", ruleAll: "all",
}

// Rights maps the names of permissions to their values.
var Rights = map[string]access.Right{"none": access.None, "read": access.Read, "write": access.Write}

// Token decodes a new API token. needsSecret is set if it has neither a hash nor a certificate.
func Token(body Body) (create *trivetpb.TokenCreate, needsSecret bool, _ *trivetpb.Problem) {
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
	rule, all := &trivetpb.AccessRule{}, false
	seen, err := d.Object(ruleFields, func(place int) (err *strictjson.Error) {
		switch place {
		case ruleKeys, ruleLocks:
			rule.Prefix, err = d.bytes(fieldPrefix)
		case ruleKeys64, ruleLocks64:
			rule.Prefix, err = d.bytes(fieldPrefix64)
		case rulePools, rulePool, ruleIndexes, ruleEnqueue:
			rule.Prefix, err = d.Raw()
		case ruleRight:
			rule.Right, err = named(d, Rights, "none, read or write")
		case ruleAll:
			all, err = d.Bool()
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
	empty := len(rule.Prefix) == 0
	if rule.Kind == access.Indexes || rule.Kind == access.Enqueue { // a trailing slash selects an exact name
		rule.Prefix, rule.Exact = bytes.CutSuffix(rule.Prefix, []byte("/"))
	}
	wrong := ""
	switch which := seen &^ strictjson.Fields(ruleRight, ruleAll); {
	case !seen.Has(ruleRight) || which == 0 || which&(which-1) != 0:
		wrong = `must have a right, and a prefix as keys, locks, pools, pool, indexes or enqueue: {"keys":"app/","right":"write"}`
	case empty && seen.Has(rulePool):
		wrong = "field pool is empty"
	case empty && !all:
		wrong = `has an empty prefix, which matches every name: give a prefix, or add "all":true if that is intended`
	case all && !empty:
		wrong = "field all requires an empty prefix"
	default:
		return rule, nil
	}
	d.Pos = at
	return nil, d.Fail("%s", wrong)
}

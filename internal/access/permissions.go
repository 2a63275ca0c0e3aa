package access

import (
	"strconv"
	"strings"

	"trivet/internal/trivetpb"
)

// Permissions describes what a token allows, for people: "admin", "metrics", "join", and one element for each rule, such
// as `write keys "shop/"`. Prefixes are quoted as in Go.
func Permissions(t *trivetpb.APIToken) []string {
	list := []string{}
	if t.Admin {
		list = append(list, "admin")
	}
	if t.Metrics {
		list = append(list, "metrics")
	}
	if t.Join {
		list = append(list, "join")
	}
	for _, r := range t.Rules {
		field, prefix := RuleField(r)
		list = append(list, strings.ToLower(r.Right.String())+" "+field+" "+strconv.Quote(string(prefix)))
	}
	return list
}

// RuleField returns the JSON field name and value that represent a rule's kind and prefix in the HTTP API.
func RuleField(r *trivetpb.AccessRule) (field string, prefix []byte) {
	field = strings.ToLower(r.Kind.String())
	switch {
	case !r.Exact:
		return field, r.Prefix
	case r.Kind == Pools:
		return "pool", r.Prefix
	}
	return field, []byte(string(r.Prefix) + "/")
}

package httpapi

import (
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/media"
	"trivet/internal/trivetpb"
)

// conditionFields are the optional JSON fields that restrict when a write applies.
var conditionFields = []string{"if", "if_match", "if_none_match", "guard", "token", "min", "max", "unique", "unchanged", "where"}

// otherFields lists the remaining optional fields of requests, under the reason why null can count as an omission.
var otherFields = map[string][]string{
	"TestADeleteWithAMissingBoundChangesNothing covers the bounds of deletes, and reads change nothing": {
		"key", "key64", "prefix", "prefix64", "start", "start64", "end", "end64", "all",
	},
	"it is one of several forms of something required, so the request is refused if it has none": {
		"value", "value64", "json", "keep_value", "number", "field", "id", "op", "target", "lock", "lock64", "pool", "partition", "address",
		"keys", "keys64", "locks", "locks64", "pools", "indexes", "enqueue",
	},
	"it belongs to a read": {
		"after", "check", "count", "count_only", "end_at", "equal", "in", "keys_only", "limit", "max_create_revision", "max_mod_revision",
		"min_create_revision", "min_mod_revision", "offset", "order", "reverse", "revision", "sort", "start_after", "times",
	},
	"the request does or grants less without it": {
		"add", "admin", "certificate", "dead", "else", "join", "leases", "metrics", "prev", "refund", "replace", "rules", "then", "wait",
	},
	"a program may use it for some keys or jobs and not for others, so null is a natural way to say none": {
		"delay", "error", "evictable", "expires_at", "group", "keep_lease", "lease", "run_at", "ttl", "ttl_ends_at", "ttl_pauses",
	},
	"it identifies a request, and the member refuses an incomplete identity": {"ack", "continues", "seq", "session"},
	"it is a setting with a default, or describes the caller": {
		"applied", "at_least", "busy", "default", "down", "drained", "each", "fold", "handover", "hash", "incarnation", "instance",
		"max_attempts", "moves", "moving", "ordered", "owner", "partitions", "reason", "role", "settle", "skip_suspects", "strict",
		"to", "visibility", "weight", "zone",
	},
}

// eachWrite calls visit for each operation that is not a GET, with a path to it.
func eachWrite(t *testing.T, visit func(method, target string, op *specObject)) {
	root, variable := openAPIRoot(t), regexp.MustCompile(`\{\w+\}`)
	for _, path := range slices.Sorted(maps.Keys(root.at("paths").fields)) {
		for method, op := range root.at("paths", path).operations() {
			if method != "GET" && method != "HEAD" {
				visit(method, variable.ReplaceAllString(path, "1"), op)
			}
		}
	}
}

func TestAConditionThatIsNullOrEmptyIsRefused(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	before, found, unclassified := d.node.Store().Stats().Index, map[string]bool{}, map[string]bool{}
	others := slices.Concat(slices.Collect(maps.Values(otherFields))...)
	eachWrite(t, func(method, target string, op *specObject) {
		schema := op.at("requestBody", "content", media.JSON, "schema")
		if schema == nil {
			return
		}
		for _, c := range (nullCases{openAPIRoot(t), map[string]bool{}}).of(schema.fields) {
			if !slices.Contains(conditionFields, c.field) {
				if !slices.Contains(others, c.field) {
					unclassified[c.field] = true
				}
				continue
			}
			if strings.Contains(c.with, `"query":{`) {
				continue // a batch refuses such a query in its result, as TestAFilterThatIsNullIsRefused shows
			}
			found[c.field] = true
			for _, nothing := range []string{`null`, `""`, `[]`, `{}`} {
				if (c.field == "if" || c.field == "guard") && nothing == `[]` {
					continue // a program that collects its comparisons or guards may have none
				}
				body := strings.Replace(c.with, "null", nothing, 1)
				r := d.do(method, target, body)
				require.Equal(t, 400, r.status, "%s %s %s", method, target, body)
				require.Contains(t, r.body, c.field+": ", "%s %s %s", method, target, body)
				if nothing == "null" {
					require.Contains(t, r.body, "omit the field")
				}
			}
		}
	})
	require.Empty(t, slices.Sorted(maps.Keys(unclassified)), "add each to conditionFields or otherFields")
	require.ElementsMatch(t, conditionFields, slices.Collect(maps.Keys(found)))
	require.Equal(t, before, d.node.Store().Stats().Index)
}

func TestAnEmptyListOfGuardsIsAccepted(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	require.Contains(t, d.do("POST", "/v1/txn", `{"guard":[],"if":[],"then":[{"op":"put","key":"a","value":"1"}]}`).body, `"succeeded":true`)
	require.Equal(t, 200, d.do("POST", "/v1/batch", `{"ops":[{"op":"put","key":"b","value":"1","guard":[]}]}`).status)
	require.EqualValues(t, 2, d.node.Store().Stats().Keys)
}

func TestAnEmptyParameterOrHeaderOfAWriteIsRefused(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	d.node.put(t, "1", "1")
	total := 0
	eachWrite(t, func(method, target string, op *specObject) {
		// The rest of the request is valid, so that only the empty value can cause the refusal.
		body, query := "", url.Values{}
		if schema := op.at("requestBody", "content", media.JSON, "schema"); schema != nil {
			body = nullCases{openAPIRoot(t), map[string]bool{}}.sample(schema.fields)
		}
		for _, param := range op.parameters() {
			if param.fields["in"] == "query" && param.fields["required"] == true {
				query.Set(param.fields["name"].(string), "1")
			}
		}
		for _, param := range op.parameters() {
			name, query := param.fields["name"].(string), maps.Clone(query)
			var headers []string
			switch param.fields["in"] {
			case "query":
				query.Set(name, "")
			case "header":
				headers = append(headers, name+": ")
			default:
				continue
			}
			before := d.node.Store().Stats().Index
			r := d.do(method, target+"?"+query.Encode(), body, headers...)
			if r.status != 400 || d.node.Store().Stats().Index != before {
				t.Errorf("%s %s with an empty %s: %d %s", method, target, name, r.status, r.body)
			}
			total++
		}
	})
	require.Greater(t, total, 100)
}

func TestADeleteWithAMissingBoundChangesNothing(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	fill := func() { d.node.put(t, "a", "1", "logs/1", "1", "logs/2", "1", "z", "1") }
	remaining := func() uint64 { return uint64(d.node.Store().Stats().Keys) }
	// send deletes in each form. A bound is a name and a JSON value.
	send := func(check func(request string, status int), bounds ...[2]string) {
		op, query := `{"op":"delete"`, url.Values{}
		for _, b := range bounds {
			op += fmt.Sprintf(",%q:%s", b[0], b[1])
			if b[1] != "null" {
				query.Set(b[0], strings.Trim(b[1], `"`))
			}
		}
		op += "}"
		for _, r := range [][3]string{
			{"DELETE", "/v1/kv?" + query.Encode(), ""},
			{"POST", "/v1/txn", `{"then":[` + op + `]}`},
			{"POST", "/v1/txn", `{"then":[{"op":"txn","then":[` + op + `]}]}`},
			{"POST", "/v1/batch", `{"ops":[` + op + `]}`},
		} {
			fill()
			check(fmt.Sprint(r), d.do(r[0], r[1], r[2]).status)
		}
	}
	refused := func(request string, status int) {
		require.Equal(t, 400, status, request)
		require.EqualValues(t, 4, remaining(), request)
	}
	leaves := func(n uint64) func(string, int) {
		return func(request string, status int) {
			require.Equal(t, 200, status, request)
			require.Equal(t, n, remaining(), request)
		}
	}
	start, end, all := [2]string{"start", `"logs/"`}, [2]string{"end", `"logs/2"`}, [2]string{"all", "true"}
	send(refused)
	send(refused, start)
	send(refused, end)
	send(refused, start, [2]string{"all", "false"})
	for _, suffix := range []string{"", "64"} {
		for _, nothing := range []string{"null", `""`} {
			send(refused, [2]string{"prefix" + suffix, nothing})
			send(refused, [2]string{"start" + suffix, nothing})
			send(refused, [2]string{"start" + suffix, nothing}, end)
			send(refused, start, [2]string{"end" + suffix, nothing})
		}
	}
	send(leaves(3), start, end)
	send(leaves(2), [2]string{"prefix", `"logs/"`})
	send(leaves(4), [2]string{"prefix64", `"/w=="`}) // the range of this prefix has no end
	send(leaves(1), start, all)
	send(leaves(2), end, all)
	send(leaves(0), all)
}

func TestARuleWithAnEmptyPrefixNeedsAll(t *testing.T) {
	node := newSoloNode()
	d := openDoor(t, node, Config{RequireToken: true})
	admin := node.withToken(t, 1, &trivetpb.APIToken{Name: "admin", Admin: true})
	for _, kind := range []string{"keys", "keys64", "locks", "locks64", "pools", "indexes", "enqueue"} {
		for rule, status := range map[string]int{`""`: 400, `null`: 400, `"","all":false`: 400, `"abcd","all":true`: 400, `"","all":true`: 201, `"abcd"`: 201} {
			body := fmt.Sprintf(`{"name":"n","rules":[{%q:%s,"right":"write"}]}`, kind, rule)
			require.Equal(t, status, d.do("POST", "/v1/tokens", body, admin).status, body)
		}
	}
}

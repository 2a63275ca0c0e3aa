package httpapi

import (
	"bufio"
	"context"
	"encoding/hex"
	"encoding/json"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/access"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// withToken adds an API token to the node's state, and returns it as a header.
func (n *soloNode) withToken(t testing.TB, b byte, token *trivetpb.APIToken) string {
	t.Helper()
	text, hash := access.Secret([32]byte{b})
	token.Hash = hash[:]
	results, err := n.apply([]*trivetpb.Command{{Command: &trivetpb.Command_TokenCreate{TokenCreate: &trivetpb.TokenCreate{Token: token}}}}, nil)
	require.NoError(t, err)
	require.Nil(t, results[0].Problem)
	return "Authorization: Bearer " + text
}

func (n *soloNode) revoke(t testing.TB, header string) {
	t.Helper()
	id, _, err := access.ParseSecret(strings.TrimPrefix(header, "Authorization: Bearer "))
	require.NoError(t, err)
	results, err := n.apply([]*trivetpb.Command{{Command: &trivetpb.Command_TokenRevoke{TokenRevoke: &trivetpb.TokenRevoke{Id: id}}}}, nil)
	require.NoError(t, err)
	require.Nil(t, results[0].Problem)
}

func rule(kind access.Kind, prefix string, right access.Right) *trivetpb.AccessRule {
	return &trivetpb.AccessRule{Kind: kind, Prefix: []byte(prefix), Right: right}
}

// everyCall has a valid request for each route, with the rules that it requires: nil if any token will do.
// Routes marked "nobody" need no token.
var everyCall = []struct {
	method, path, target, body string
	rights                     []*trivetpb.AccessRule
	also                       string // admin, metrics, token or nobody
}{
	{"GET", "/v1/kv/{key}", "/v1/kv/k", "", []*trivetpb.AccessRule{rule(access.Keys, "k", access.Read)}, ""},
	{"PUT", "/v1/kv/{key}", "/v1/kv/k", "v", []*trivetpb.AccessRule{rule(access.Keys, "k", access.Write)}, ""},
	{"DELETE", "/v1/kv/{key}", "/v1/kv/x", "", []*trivetpb.AccessRule{rule(access.Keys, "x", access.Write)}, ""},
	{"POST", "/v1/kv/{key}", "/v1/kv/n?add=1", "", []*trivetpb.AccessRule{rule(access.Keys, "n", access.Write)}, ""},
	{"GET", "/v1/kv", "/v1/kv?prefix=k", "", []*trivetpb.AccessRule{rule(access.Keys, "k", access.Read)}, ""},
	{"DELETE", "/v1/kv", "/v1/kv?prefix=x", "", []*trivetpb.AccessRule{rule(access.Keys, "x", access.Write)}, ""},
	{"POST", "/v1/txn", "/v1/txn", `{"then":[{"op":"get","key":"k"}]}`, []*trivetpb.AccessRule{rule(access.Keys, "k", access.Read)}, ""},
	{"POST", "/v1/txn", "/v1/txn", `{"then":[{"op":"put","key":"k","value":"v"}]}`, []*trivetpb.AccessRule{rule(access.Keys, "k", access.Write)}, ""},
	{"GET", "/v1/watch", "/v1/watch?prefix=k&follow=false", "", []*trivetpb.AccessRule{rule(access.Keys, "k", access.Read)}, ""},
	{"POST", "/v1/leases", "/v1/leases", `{"ttl":"10s"}`, []*trivetpb.AccessRule{rule(access.Keys, "k", access.Write)}, ""},
	{"GET", "/v1/leases", "/v1/leases", "", nil, "admin"},
	{"POST", "/v1/locks/{name}", "/v1/locks/new", "", []*trivetpb.AccessRule{rule(access.Locks, "new", access.Write)}, ""},
	{"GET", "/v1/locks", "/v1/locks?prefix=l", "", []*trivetpb.AccessRule{rule(access.Locks, "l", access.Read)}, ""},
	{"GET", "/v1/locks/{name}", "/v1/locks/l", "", []*trivetpb.AccessRule{rule(access.Locks, "l", access.Read)}, ""},
	{"GET", "/v1/pools", "/v1/pools", "", nil, "token"},
	{"GET", "/v1/pools/{pool}", "/v1/pools/b", "", []*trivetpb.AccessRule{rule(access.Pools, "b", access.Read)}, ""},
	{"PUT", "/v1/pools/{pool}", "/v1/pools/b", "", []*trivetpb.AccessRule{rule(access.Pools, "b", access.Write)}, ""},
	{"PUT", "/v1/pools/{pool}/instances/{id}", "/v1/pools/b/instances/i", `{"address":"h:1"}`, []*trivetpb.AccessRule{rule(access.Pools, "b", access.Write)}, ""},
	{"GET", "/v1/pools/{pool}/instances/{id}", "/v1/pools/b/instances/i", "", []*trivetpb.AccessRule{rule(access.Pools, "b", access.Read)}, ""},
	{"GET", "/v1/pools/{pool}/owner", "/v1/pools/b/owner?key=k", "", []*trivetpb.AccessRule{rule(access.Pools, "b", access.Read)}, ""},
	{"GET", "/v1/pools/{pool}/targets", "/v1/pools/b/targets", "", []*trivetpb.AccessRule{rule(access.Pools, "b", access.Read)}, ""},
	{"PUT", "/v1/pools/{pool}/followers/{id}", "/v1/pools/b/followers/f", `{"revision":1}`, []*trivetpb.AccessRule{rule(access.Pools, "b", access.Read)}, ""},
	{"DELETE", "/v1/pools/{pool}/followers/{id}", "/v1/pools/b/followers/f", "", []*trivetpb.AccessRule{rule(access.Pools, "b", access.Read)}, ""},
	{"POST", "/v1/pools/{pool}/instances/{id}/drain", "/v1/pools/b/instances/i/drain", "", []*trivetpb.AccessRule{rule(access.Pools, "b", access.Write)}, ""},
	{"DELETE", "/v1/pools/{pool}/instances/{id}/drain", "/v1/pools/b/instances/i/drain", "", []*trivetpb.AccessRule{rule(access.Pools, "b", access.Write)}, ""},
	{"DELETE", "/v1/pools/{pool}/instances/{id}", "/v1/pools/b/instances/i", "", []*trivetpb.AccessRule{rule(access.Pools, "b", access.Write)}, ""},
	{"POST", "/v1/pools/{pool}/release", "/v1/pools/b/release", `{"partitions":[{"partition":1,"token":1}]}`, []*trivetpb.AccessRule{rule(access.Pools, "b", access.Write)}, ""},
	{"DELETE", "/v1/pools/{pool}", "/v1/pools/b?force=true", "", []*trivetpb.AccessRule{rule(access.Pools, "b", access.Write)}, ""},
	{"PATCH", "/v1/kv/{key}", "/v1/kv/doc", "{}", []*trivetpb.AccessRule{rule(access.Keys, "doc", access.Write)}, ""},
	{"GET", "/v1/queues", "/v1/queues", "", nil, "token"},
	{"GET", "/v1/queues/{queue}", "/v1/queues/q", "", []*trivetpb.AccessRule{rule(access.Keys, "queues/q/", access.Read)}, ""},
	{"POST", "/v1/queues/{queue}/jobs", "/v1/queues/q/jobs", `{"json":1}`, []*trivetpb.AccessRule{rule(access.Keys, "queues/q/", access.Write)}, ""},
	{"GET", "/v1/queues/{queue}/jobs", "/v1/queues/q/jobs?state=ready", "", []*trivetpb.AccessRule{rule(access.Keys, "queues/q/", access.Read)}, ""},
	{"POST", "/v1/queues/{queue}/pause", "/v1/queues/q/pause", "", []*trivetpb.AccessRule{rule(access.Keys, "queues/q/", access.Write)}, ""},
	{"POST", "/v1/queues/{queue}/resume", "/v1/queues/q/resume", "", []*trivetpb.AccessRule{rule(access.Keys, "queues/q/", access.Write)}, ""},
	{"PUT", "/v1/queues/{queue}/retention", "/v1/queues/q/retention", `{"dead":"1h"}`, []*trivetpb.AccessRule{rule(access.Keys, "queues/q/", access.Write)}, ""},
	{"POST", "/v1/queues/{queue}/receive", "/v1/queues/q/receive", "", []*trivetpb.AccessRule{rule(access.Keys, "queues/q/", access.Write)}, ""},
	{"PUT", "/v1/indexes/{index}", "/v1/indexes/i", priceIndex, []*trivetpb.AccessRule{rule(access.Keys, "items/", access.Write), rule(access.Indexes, "i", access.Write)}, ""},
	{"GET", "/v1/indexes", "/v1/indexes", "", nil, "token"},
	{"GET", "/v1/indexes/{index}", "/v1/indexes/i", "", []*trivetpb.AccessRule{rule(access.Keys, "items/", access.Read)}, ""},
	{"GET", "/v1/indexes/{index}/report", "/v1/indexes/i/report", "", []*trivetpb.AccessRule{rule(access.Keys, "items/", access.Read)}, ""},
	{"POST", "/v1/indexes/{index}/query", "/v1/indexes/i/query", "", []*trivetpb.AccessRule{rule(access.Keys, "items/", access.Read)}, ""},
	{"DELETE", "/v1/indexes/{index}", "/v1/indexes/i", "", []*trivetpb.AccessRule{rule(access.Keys, "items/", access.Write), rule(access.Indexes, "i", access.Write)}, ""},
	{"POST", "/v1/sessions", "/v1/sessions", "", nil, "token"},
	{"GET", "/v1/sessions", "/v1/sessions", "", nil, "admin"},
	{"GET", "/v1/ca", "/v1/ca", "", nil, "nobody"},
	{"POST", "/v1/tokens", "/v1/tokens", `{"name":"new"}`, nil, "admin"},
	{"GET", "/v1/tokens", "/v1/tokens", "", nil, "admin"},
	{"GET", "/v1/tokens/self", "/v1/tokens/self", "", nil, "token"},
	{"GET", "/v1/snapshot", "/v1/snapshot", "", nil, "admin"},
	{"GET", "/v1/log", "/v1/log", "", nil, "admin"},
	{"GET", "/v1/quotas", "/v1/quotas", "", nil, "admin"},
	{"PUT", "/v1/quotas", "/v1/quotas?prefix=capped/", `{"limit_bytes":1}`, nil, "admin"},
	{"DELETE", "/v1/quotas", "/v1/quotas?prefix=capped/", "", nil, "admin"},
	{"POST", "/v1/compact", "/v1/compact", `{"revision":2}`, nil, "admin"},
	{"POST", "/v1/free", "/v1/free", `{"name":"shop"}`, nil, "admin"},
	{"POST", "/v1/advance", "/v1/advance", `{}`, nil, "admin"},
	{"GET", "/v1/cluster", "/v1/cluster", "", nil, "token"},
	{"POST", "/v1/cluster/members", "/v1/cluster/members", `{"id":"n4","peer":"10.0.0.4:7171"}`, nil, "admin"},
	{"DELETE", "/v1/cluster/members/{id}", "/v1/cluster/members/n4", "", nil, "admin"},
	{"POST", "/v1/cluster/members/{id}/promote", "/v1/cluster/members/n4/promote", "", nil, "admin"},
	{"POST", "/v1/cluster/members/{id}/demote", "/v1/cluster/members/n4/demote", "", nil, "admin"},
	{"POST", "/v1/cluster/finalize", "/v1/cluster/finalize", "", nil, "admin"},
	{"POST", "/v1/cluster/transfer", "/v1/cluster/transfer", "", nil, "admin"},
	{"GET", "/v1/status", "/v1/status", "", nil, "token"},
	{"GET", "/v1/activity", "/v1/activity", "", nil, "token"},
	{"GET", "/", "/", "", nil, "nobody"},
	{"GET", "/ui", "/ui", "", nil, "nobody"},
	{"GET", "/ui/{file}", "/ui/", "", nil, "nobody"},
	{"GET", "/livez", "/livez", "", nil, "nobody"},
	{"GET", "/readyz", "/readyz", "", nil, "nobody"},
	{"GET", "/metrics", "/metrics", "", nil, "metrics"},
	{"GET", "/v1/openapi.json", "/v1/openapi.json", "", nil, "nobody"},
}

// Each call is rejected without a token, with the wrong permission or with permission for another name, and
// succeeds with exactly the right one.
func TestEveryRouteRequiresItsPermission(t *testing.T) {
	node := newSoloNode()
	node.put(t, "k", "v", "doc", "{}")
	d := openDoor(t, node, Config{RequireToken: true, Authority: newAuthority(t)})
	admin := node.withToken(t, 0, &trivetpb.APIToken{Name: "admin", Admin: true})
	weak := node.withToken(t, 1, &trivetpb.APIToken{Name: "weak", Rules: []*trivetpb.AccessRule{
		rule(access.Keys, "other", access.Write), rule(access.Locks, "other", access.Write), rule(access.Pools, "other", access.Write),
	}})
	metrics := node.withToken(t, 2, &trivetpb.APIToken{Name: "monitor", Metrics: true})
	require.Equal(t, 201, d.do("PUT", "/v1/pools/b", "", admin).status)

	tried := map[string]bool{}
	for i, call := range everyCall {
		name := call.method + " " + call.path
		tried[name] = true
		r := d.do(call.method, call.target, call.body)
		if call.also == "nobody" {
			require.Equal(t, 200, r.status, name)
			continue
		}
		require.Equal(t, 401, r.status, name)
		require.Equal(t, `Bearer realm="trivet"`, r.header.Get("Www-Authenticate"))
		require.Contains(t, r.body, "an admin can create one with trivet token create", name)

		r = d.do(call.method, call.target, call.body, weak)
		if call.also == "token" || call.path == "/v1/leases" && call.method == "POST" {
			require.Less(t, r.status, 300, "%s: %s", name, r.body)
		} else {
			require.Equal(t, 403, r.status, "%s: %s", name, r.body)
			require.Contains(t, r.body, "lacks: ", name)
		}
		with := admin
		if call.also == "metrics" {
			with = metrics
		} else if len(call.rights) > 0 {
			with = node.withToken(t, byte(10+i), &trivetpb.APIToken{Name: "just enough", Rules: call.rights})
			if call.rights[0].Right == access.Write && call.path != "/v1/leases" {
				less := rule(call.rights[0].Kind, string(call.rights[0].Prefix), access.Read)
				reader := node.withToken(t, byte(100+i), &trivetpb.APIToken{Name: "reader", Rules: []*trivetpb.AccessRule{less}})
				require.Equal(t, 403, d.do(call.method, call.target, call.body, reader).status, name)
			}
		}
		r = d.do(call.method, call.target, call.body, with)
		require.Less(t, r.status, 300, "%s: %s", name, r.body)
	}

	// These need IDs from an earlier response, and have their own tests. A batch combines all the others.
	elsewhere := "PUT /v1/leases/{id} GET /v1/leases/{id} DELETE /v1/leases/{id} PUT /v1/locks/{name} DELETE /v1/locks/{name} " +
		"PUT /v1/sessions/{id} DELETE /v1/sessions/{id} DELETE /v1/tokens/{id} PUT /v1/snapshot POST /v1/batch POST /v1/join"
	for _, rs := range d.srv.resources() {
		for method := range rs.methods {
			name := method + " " + rs.path
			require.True(t, tried[name] || strings.Contains(elsewhere, name) || strings.Contains(name, "/jobs/{id}"), "%s is not in the list", name)
			if !tried[name] {
				target := strings.NewReplacer("{id}", "1", "{queue}", "q", "{name}", "l").Replace(rs.path)
				require.Equal(t, 401, d.do(method, target, "").status, name)
			}
		}
	}
}

func TestATokenCannotUseLeasesSessionsOrLocksBeyondItsPermissions(t *testing.T) {
	node := newSoloNode()
	d := openDoor(t, node, Config{RequireToken: true})
	all := []*trivetpb.AccessRule{rule(access.Keys, "", access.Write), rule(access.Locks, "a", access.Write)}
	mine := node.withToken(t, 1, &trivetpb.APIToken{Name: "mine", Rules: all})
	theirs := node.withToken(t, 2, &trivetpb.APIToken{Name: "theirs", Rules: all[:1]})
	var lease struct{ Lease uint64 }
	d.do("POST", "/v1/leases", `{"ttl":"1m"}`, mine).loosely(t, &lease)
	var session struct{ Session uint64 }
	d.do("POST", "/v1/sessions", "", mine).loosely(t, &session)
	var lock struct{ Token uint64 }
	d.do("POST", "/v1/locks/a", "", mine).loosely(t, &lock)
	for _, call := range [][3]string{
		{"GET", "/v1/leases/" + itoa(int(lease.Lease)), ""},
		{"PUT", "/v1/leases/" + itoa(int(lease.Lease)), ""},
		{"PUT", "/v1/kv/k?lease=" + itoa(int(lease.Lease)), "v"},
		{"DELETE", "/v1/leases/" + itoa(int(lease.Lease)), ""},
		{"PUT", "/v1/sessions/" + itoa(int(session.Session)), ""},
		{"DELETE", "/v1/sessions/" + itoa(int(session.Session)), ""},
		{"PUT", "/v1/locks/a", `{"token":` + itoa(int(lock.Token)) + `}`},
		{"DELETE", "/v1/locks/a?token=" + itoa(int(lock.Token)), ""},
	} {
		r := d.do(call[0], call[1], call[2], theirs)
		require.Equal(t, 403, r.status, "%v: %s", call, r.body)
		r = d.do(call[0], call[1], call[2], mine)
		require.Less(t, r.status, 300, "%v: %s", call, r.body)
	}
}

// Each operation of a batch succeeds or fails independently.
func TestBatchAuthorizesEachOperation(t *testing.T) {
	node := newSoloNode()
	node.put(t, "a", "1", "b", "2")
	d := openDoor(t, node, Config{RequireToken: true})
	token := node.withToken(t, 1, &trivetpb.APIToken{Name: "a", Rules: []*trivetpb.AccessRule{rule(access.Keys, "a", access.Write)}})
	for _, ops := range []string{
		`{"op":"get","key":"a"},{"op":"get","key":"b"}`,
		`{"op":"get","key":"a"},{"op":"range","prefix":""}`,
		`{"op":"put","key":"a","value":"1"},{"op":"put","key":"b","value":"1"}`,
		`{"op":"range","prefix":"a"},{"op":"txn","then":[{"op":"put","key":"a","value":"1"},{"op":"get","key":"b"}]}`,
	} {
		r := d.do("POST", "/v1/batch", `{"ops":[`+ops+`]}`, token)
		var decoded struct{ Results []map[string]any }
		r.loosely(t, &decoded)
		require.Len(t, decoded.Results, 2)
		require.NotContains(t, decoded.Results[0], "problem", r.body)
		require.Contains(t, r.body, `"code":"permission_denied"`)
		require.NotContains(t, r.body, `"value":"2"`)
	}
	item, _, _ := node.data.Get([]byte("b"))
	require.Equal(t, "2", string(item.Value))
}

func TestADeniedLockRequestIsNotApplied(t *testing.T) {
	node := newSoloNode()
	d := openDoor(t, node, Config{RequireToken: true})
	token := node.withToken(t, 1, &trivetpb.APIToken{Name: "a", Rules: []*trivetpb.AccessRule{rule(access.Keys, "a", access.Write)}})
	for _, body := range []string{`{}`, `{"wait":"1s"}`} {
		r := d.do("POST", "/v1/locks/a", body, token, "Idempotency-Key: k")
		require.Equal(t, 403, r.status)
		require.Contains(t, r.body, `"outcome":"not_applied"`)
	}
}

// A batch's writes and reads use the caller concurrently. The race detector catches it if either modifies it.
func TestBatchAuthorizesWritesAndReadsWithoutADataRace(t *testing.T) {
	node := newSoloNode()
	d := openDoor(t, node, Config{RequireToken: true})
	token := node.withToken(t, 1, &trivetpb.APIToken{Name: "a", Rules: []*trivetpb.AccessRule{rule(access.Keys, "a", access.Write)}})
	for range 20 {
		r := d.do("POST", "/v1/batch", `{"ops":[{"op":"put","key":"a","value":"1"},{"op":"range","prefix":"a"}]}`, token)
		require.Equal(t, 200, r.status, r.body)
		require.NotContains(t, r.body, "problem")
	}
}

func TestInvalidTokensAreRejected(t *testing.T) {
	node := newSoloNode()
	good := node.withToken(t, 1, &trivetpb.APIToken{Name: "svc", Rules: []*trivetpb.AccessRule{rule(access.Keys, "", access.Read)}})
	text := strings.TrimPrefix(good, "Authorization: Bearer ")
	other, _ := access.Secret([32]byte{99})
	node.put(t, "k", "v")
	for _, required := range []bool{true, false} {
		d := openDoor(t, node, Config{RequireToken: required})
		for _, header := range []string{good, "Authorization: bearer " + text, "Authorization: Bearer  " + text + " "} {
			require.Equal(t, 200, d.do("GET", "/v1/kv/k", "", header).status, header)
			require.Equal(t, 403, d.do("PUT", "/v1/kv/k", "v", header).status, header)
		}
		for header, says := range map[string]string{
			"Authorization: Bearer " + other:                  "this cluster has no token " + other[4:20],
			"Authorization: Bearer " + text[:len(text)-1]:     "the token is incomplete",
			"Authorization: Bearer " + text[:21] + other[21:]: "the token is incomplete",
		} {
			r := d.do("GET", "/v1/kv/k", "", header)
			require.Equal(t, 401, r.status)
			require.Contains(t, r.body, says)
			require.NotContains(t, r.body, text[30:], "the answer has the secret")
		}
		// Other credentials are left to a proxy, unless a token is required.
		for header, advice := range map[string]string{"Authorization: Basic dXNlcjpwYXNz": "as Bearer tv1.", "Authorization: Bearer eyJhbGciOi": "lacks the tv1. prefix"} {
			r := d.do("GET", "/v1/kv/k", "", header)
			require.Equal(t, map[bool]int{true: 401, false: 200}[required], r.status, header)
			require.Equal(t, required, strings.Contains(r.body, advice), r.body)
		}
		// The connection's cached token must not apply to a request with other or no credentials.
		for _, headers := range [][]string{{good, "Authorization: Bearer " + other}, nil} {
			require.Equal(t, 403, d.do("PUT", "/v1/kv/k", "v", good).status)
			require.Equal(t, map[bool]int{true: 401, false: 200}[required], d.do("PUT", "/v1/kv/k", "v", headers...).status, headers)
		}
		require.NotContains(t, d.log.String(), text[30:])
	}
}

// A new or lagging member has no tokens yet. It must catch up, rather than treat the caller as unrestricted.
func TestAMemberWithoutTokensCatchesUpBeforeAuthorizing(t *testing.T) {
	node := newSoloNode()
	var good string
	node.onRead = func(context.Context, raftnode.ReadOptions) (raftnode.Proof, error) {
		if good == "" { // the member catches up with the token that it has missed
			good = node.withToken(t, 1, &trivetpb.APIToken{Name: "svc", Rules: []*trivetpb.AccessRule{rule(access.Keys, "a", access.Write)}})
		}
		return raftnode.Proof{}, nil
	}
	d := openDoor(t, node, Config{})
	text, _ := access.Secret([32]byte{1})
	require.Equal(t, 403, d.do("PUT", "/v1/kv/b", "v", "Authorization: Bearer "+text).status)
	other, _ := access.Secret([32]byte{2})
	require.Equal(t, 401, d.do("PUT", "/v1/kv/b", "v", "Authorization: Bearer "+other).status)
}

// While a cluster is being secured, clients send tokens before it has any.
func TestAnUnsecuredClusterWithoutTokensIgnoresBearerTokens(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	text, _ := access.Secret([32]byte{1})
	for range gate.UnknownTokensAtOnce + 1 {
		require.Less(t, d.do("PUT", "/v1/kv/a", "v", "Authorization: Bearer "+text).status, 300)
	}
}

// Calls outside the state machine are authorized after a read barrier.
func TestALaggingMemberRejectsARevokedAdminToken(t *testing.T) {
	node := newSoloNode()
	admin := node.withToken(t, 1, &trivetpb.APIToken{Name: "admin", Admin: true})
	behind := true
	node.onRead = func(context.Context, raftnode.ReadOptions) (raftnode.Proof, error) {
		if behind {
			behind = false
			node.revoke(t, admin)
		}
		return raftnode.Proof{}, nil
	}
	node.onChange = func(string, raftnode.NewMember) (raftnode.MemberChange, error) {
		t.Error("a member was removed")
		return raftnode.MemberChange{}, nil
	}
	d := openDoor(t, node, Config{})
	require.Equal(t, 401, d.do("DELETE", "/v1/cluster/members/n2", "", admin).status)
}

func TestAFloodOfUnknownTokensIsThrottledAndStillGets401(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharedDoor(t, Config{})
		wrong, _ := access.Secret([32]byte{99})
		took := func(requests int, authorization string, status int) time.Duration {
			start := time.Now()
			for range requests {
				require.Equal(t, status, d.do("GET", "/v1/status", "", authorization).status)
			}
			return time.Since(start)
		}
		require.Zero(t, took(gate.UnknownTokensAtOnce, "Authorization: Bearer "+wrong, 401))
		require.Zero(t, took(1, d.shop, 200))
		require.Positive(t, took(50, "Authorization: Bearer "+wrong, 401))
	})
}

// A secured member waits for the cluster's first token, regardless of the cluster's age.
func TestSecuredMemberWaitsForTheFirstToken(t *testing.T) {
	node := newSoloNode()
	node.advance(t, gate.NewClusterWait)
	asked := make(chan struct{})
	var once sync.Once
	node.onRead = func(context.Context, raftnode.ReadOptions) (raftnode.Proof, error) {
		once.Do(func() { close(asked) })
		return raftnode.Proof{}, nil
	}
	d := openDoor(t, node, Config{RequireToken: true})
	text, _ := access.Secret([32]byte{1})
	status := make(chan int, 1)
	go func() { status <- d.do("GET", "/v1/status", "", "Authorization: Bearer "+text).status }()
	<-asked
	node.withToken(t, 1, &trivetpb.APIToken{Name: "admin", Admin: true})
	require.Equal(t, 200, <-status)
}

// A watch whose permission is revoked ends with an error frame, and reveals no later write.
func TestWatchEndsWhenItsPermissionIsRevoked(t *testing.T) {
	node := newSoloNode()
	for name, also := range map[string]func(){
		"at the next change":   func() { node.put(t, "a/secret", "2") },
		"at the next progress": func() {},
	} {
		t.Run(name, func(t *testing.T) {
			token := node.withToken(t, byte(len(name)), &trivetpb.APIToken{Name: "svc", Rules: []*trivetpb.AccessRule{rule(access.Keys, "a", access.Read)}})
			d := openDoor(t, node, Config{RequireToken: true, ProgressInterval: 50 * time.Millisecond})
			req, err := http.NewRequest("GET", "http://"+d.addr+"/v1/watch?prefix=a", nil)
			require.NoError(t, err)
			req.Header.Set("Authorization", strings.TrimPrefix(token, "Authorization: "))
			resp, err := d.client.Do(req)
			require.NoError(t, err)
			defer resp.Body.Close()
			lines := bufio.NewScanner(resp.Body)
			node.put(t, "a/1", "1")
			for lines.Scan() && !strings.Contains(lines.Text(), "a/1") {
			}
			_, err = node.apply([]*trivetpb.Command{{Command: &trivetpb.Command_TokenRevoke{TokenRevoke: &trivetpb.TokenRevoke{Id: tokenIDOf(t, token)}}}}, nil)
			require.NoError(t, err)
			also()
			last := ""
			for lines.Scan() {
				last = lines.Text()
				require.NotContains(t, last, "secret")
			}
			require.Contains(t, last, `"code":"unauthenticated"`)
		})
	}
}

// loosely decodes the body into v, and ignores unknown fields.
func (r response) loosely(t testing.TB, v any) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(r.body), v), r.body)
}

func tokenIDOf(t testing.TB, header string) uint64 {
	id, _, err := access.ParseSecret(strings.TrimPrefix(header, "Authorization: Bearer "))
	require.NoError(t, err)
	return id
}

func TestTokensCanBeCreatedListedAndRevokedOverHTTP(t *testing.T) {
	node := newSoloNode()
	d := openDoor(t, node, Config{})
	r := d.do("POST", "/v1/tokens", `{"name":"deploy","ttl":"30d","rules":[{"keys":"app/","right":"write"},{"keys64":"/w==","right":"none"},{"locks":"app/","right":"write"},{"pools":"b","right":"read"}]}`)
	require.Equal(t, 201, r.status, r.body)
	var made struct {
		Token, ID, Name, Remaining string
		Rules                      []map[string]string
	}
	r.loosely(t, &made)
	require.Equal(t, "/v1/tokens/"+made.ID, r.header.Get("Location"))
	require.Equal(t, "720h0m0s", made.Remaining)
	require.Equal(t, []map[string]string{{"keys": "app/", "right": "write"}, {"keys64": "/w==", "right": "none"}, {"locks": "app/", "right": "write"}, {"pools": "b", "right": "read"}}, made.Rules)
	as := "Authorization: Bearer " + made.Token
	require.Equal(t, 201, d.do("PUT", "/v1/kv/app/a", "1", as).status)
	require.Equal(t, 403, d.do("PUT", "/v1/kv/b", "1", as).status)
	require.Contains(t, d.do("GET", "/v1/tokens/self", "", as).body, `"name":"deploy"`)
	require.Equal(t, 404, d.do("GET", "/v1/tokens/self", "").status)
	list := d.do("GET", "/v1/tokens", "").body
	require.Contains(t, list, made.ID)
	require.NotContains(t, list, made.Token[21:])

	// A client that generates the secret itself may retry.
	text, hash := access.Secret([32]byte{7})
	own := `{"name":"own","hash":"` + hex.EncodeToString(hash[:]) + `"}`
	for range 2 {
		r := d.do("POST", "/v1/tokens", own, "Idempotency-Key: t1")
		require.Equal(t, 201, r.status, r.body)
		require.Contains(t, r.body, text[4:20])
		require.NotContains(t, r.body, `"token":`)
	}
	require.Equal(t, 400, d.do("POST", "/v1/tokens", `{"name":"x"}`, "Idempotency-Key: t2").status)

	require.Equal(t, `{"revoked":true,"id":"`+made.ID+`","name":"deploy"}`+"\n", d.do("DELETE", "/v1/tokens/"+made.ID, "").body)
	require.Equal(t, 401, d.do("GET", "/v1/kv/app/a", "", as).status)
	require.Equal(t, 404, d.do("DELETE", "/v1/tokens/"+made.ID, "").status)
	for body, says := range map[string]string{
		`{}`:                        "field name is missing",
		`{"name":""}`:               "a token's name must have 1 to 128 bytes",
		`{"name":"a","rules":[{}]}`: `rules[0]: must have a right`,
		`{"name":"a","rules":[{"keys":"a","locks":"b","right":"read"}]}`:  "must have a right, and a prefix",
		`{"name":"a","rules":[{"keys":"a","right":"all"}]}`:               "rules[0].right: must be none, read or write",
		`{"name":"a","admin":true,"rules":[{"keys":"a","right":"read"}]}`: "rules cannot restrict an admin token",
		`{"name":"a","hash":"xyz"}`:                                       "hash: must be the SHA-256",
		`{"name":"a","hash":"00"}`:                                        "a SHA-256",
		`{"name":"a","join":true}`:                                        "a join token needs a ttl",
	} {
		r := d.do("POST", "/v1/tokens", body)
		require.Equal(t, 400, r.status, body)
		var p struct{ Detail string }
		require.NoError(t, json.Unmarshal([]byte(r.body), &p))
		require.Contains(t, p.Detail, says)
	}
}

// Health checks respond in any cluster state, and reveal no details to unauthenticated callers.
func TestReadyzHidesItsReasonsFromUnauthenticatedCallers(t *testing.T) {
	node := newSoloNode()
	good := node.withToken(t, 1, &trivetpb.APIToken{Name: "svc"})
	node.reasons = []string{"member n2 at 10.0.0.2 is away"}
	node.onRead = func(context.Context, raftnode.ReadOptions) (raftnode.Proof, error) {
		t.Error("a health check asked the cluster")
		return raftnode.Proof{}, nil
	}
	d := openDoor(t, node, Config{RequireToken: true})
	wrong, _ := access.Secret([32]byte{99})
	for _, headers := range [][]string{nil, {"Authorization: Bearer " + wrong}} {
		r := d.do("GET", "/readyz", "", headers...)
		require.Equal(t, 503, r.status)
		require.Equal(t, `{"ready":false,"reasons":[]}`+"\n", r.body)
	}
	require.Contains(t, d.do("GET", "/readyz", "", good).body, "10.0.0.2")
}

// Each administrative call is logged with its caller and without secrets.
func TestAuditLogRecordsAdminCallsWithoutSecrets(t *testing.T) {
	node := newSoloNode()
	admin := node.withToken(t, 1, &trivetpb.APIToken{Name: "admin", Admin: true})
	plain := node.withToken(t, 2, &trivetpb.APIToken{Name: "svc", Rules: []*trivetpb.AccessRule{rule(access.Keys, "", access.Write)}})
	log := &lockedBuffer{}
	d := openDoor(t, node, Config{RequireToken: true, Audit: slog.New(slog.NewJSONHandler(log, nil))})
	var made struct{ ID, Token string }
	d.do("POST", "/v1/tokens", `{"name":"deploy"}`, admin).loosely(t, &made)
	d.do("DELETE", "/v1/cluster/members/n2", "", plain)
	d.do("GET", "/v1/snapshot", "")
	d.do("PUT", "/v1/kv/a", "1", admin)
	lines := strings.Split(strings.TrimSpace(log.String()), "\n")
	require.Len(t, lines, 3)
	type line struct {
		Msg, Node, Remote, Method, Path, Token, Name, Made, Problem string
		Status                                                      int
	}
	var got [3]line
	for i := range lines {
		require.NoError(t, json.Unmarshal([]byte(lines[i]), &got[i]))
		require.Regexp(t, `^127\.0\.0\.1:`, got[i].Remote)
		got[i].Remote = ""
	}
	require.Equal(t, [3]line{
		{Msg: "admin", Node: "n1", Method: "POST", Path: "/v1/tokens", Token: access.FormatID(tokenIDOf(t, admin)), Name: "admin", Made: "/v1/tokens/" + made.ID, Status: 201},
		{Msg: "admin", Node: "n1", Method: "DELETE", Path: "/v1/cluster/members/n2", Token: access.FormatID(tokenIDOf(t, plain)), Name: "svc", Problem: "permission_denied", Status: 403},
		{Msg: "admin", Node: "n1", Method: "GET", Path: "/v1/snapshot", Problem: "unauthenticated", Status: 401},
	}, got)
	require.Equal(t, 400, d.do("DELETE", "/v1/tokens/"+made.Token, "", admin).status)
	require.Contains(t, log.String(), `"path":"/v1/tokens/tv1.…"`)
	require.NotContains(t, log.String(), made.Token[21:])

	for range 2 * gate.AuditBurst {
		d.do("GET", "/v1/snapshot", "")
	}
	require.Less(t, strings.Count(log.String(), "unauthenticated"), 2*gate.AuditBurst, "strangers can fill the disk")
}

// A proxy sends the requests of many callers over one connection of HTTP/2. Each has the rights of its own token.
func TestRequestsOnOneHTTP2ConnectionAreAuthorizedSeparately(t *testing.T) {
	node := newSoloNode()
	node.put(t, "a", "1")
	may := node.withToken(t, 1, &trivetpb.APIToken{Name: "a", Rules: []*trivetpb.AccessRule{rule(access.Keys, "a", access.Read)}})
	other := node.withToken(t, 2, &trivetpb.APIToken{Name: "b", Rules: []*trivetpb.AccessRule{rule(access.Keys, "b", access.Read)}})
	d := openDoor(t, node, Config{RequireToken: true})
	d.client = http2Client(t, 0)
	get := func(header string) int { return d.do("GET", "/v1/kv/a", "", header).status }
	require.Equal(t, []int{200, 403, 200, 401, 200}, []int{get(may), get(other), get(may), get("Accept: */*"), get(may)})
	node.revoke(t, may)
	require.Equal(t, 401, get(may))
	require.EqualValues(t, 1, d.srv.conns.Open())
}

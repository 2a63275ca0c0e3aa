package httpapi

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/media"
	"trivet/internal/access"
	"trivet/internal/trivetpb"
)

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// hiddenState is a server with random keys, locks, pools, queues and indexes that its token may not read.
type hiddenState struct {
	*door
	token string
	// leases belong to a hidden key, lock and pool instance. Their IDs are the same in every hiddenState.
	leases []uint64
}

func newHiddenState(t *testing.T, r *rand.Rand) hiddenState {
	node := newSoloNode()
	h := hiddenState{door: openDoor(t, node, Config{RequireToken: true})}
	admin := node.withToken(t, 0, &trivetpb.APIToken{Name: "admin", Admin: true})
	h.token = node.withToken(t, 1, &trivetpb.APIToken{Name: "app", Rules: []*trivetpb.AccessRule{
		rule(access.Keys, "own", access.Write), rule(access.Locks, "own", access.Write), rule(access.Pools, "own", access.Write),
	}})
	write := func(method, path, body string) {
		got := h.do(method, path, body, admin)
		require.Less(t, got.status, 300, got.body)
	}
	write("PUT", "/v1/kv/own", "not a number")
	write("PUT", fmt.Sprintf("/v1/kv/s-%d?ttl=1h", r.Int()), "")
	write("POST", "/v1/locks/"+hiddenName(r), "")
	pool := "/v1/pools/" + hiddenName(r)
	write("PUT", pool, `{"partitions":1}`)
	write("PUT", pool+"/instances/i", `{"address":"h:1"}`)
	leases, _ := node.data.Leases(0, 10)
	require.Len(t, leases, 3)
	for _, l := range leases {
		h.leases = append(h.leases, l.ID)
	}
	for range 3 { // the revision is public, so it must not differ
		write("PUT", "/v1/kv/"+hiddenName(r), oneOf(r, "1", "2", "x", `{"n":1}`))
		write("POST", "/v1/queues/"+hiddenName(r)+"/jobs", `{"json":1}`)
	}
	write("PUT", "/v1/indexes/i", fmt.Sprintf(`{"prefix":%q,"unique":%t,"fields":[{"field":"/n","type":%q}]}`,
		hiddenName(r), r.IntN(2) == 0, oneOf(r, "text", "decimal")))
	return h
}

func hiddenName(r *rand.Rand) string { return oneOf(r, "s0", "s1", "s2") }

// forbiddenOp returns an operation that names a hidden key, possibly in a nested transaction.
func forbiddenOp(r *rand.Rand, depth int) string {
	if depth > 0 && r.IntN(2) == 0 {
		return `{"op":"txn",` + forbiddenTxn(r, depth-1) + `}`
	}
	return fmt.Sprintf(oneOf(r, `{"op":"get","key":%q}`, `{"op":"range","prefix":%q}`, `{"op":"delete","key":%q}`,
		`{"op":"put","key":%q,"value":"v"}`, `{"op":"add","key":%q,"delta":1}`, `{"op":"touch","key":%q}`,
		`{"op":"patch","key":%q,"add":[{"field":"/n","delta":-2,"min":0}]}`, `{"op":"enqueue","queue":%q,"json":1}`,
		`{"op":"ack","queue":%q,"id":"i","receipt":"r"}`, `{"op":"delete_job","queue":%q,"id":"i"}`), hiddenName(r))
}

// forbiddenTxn returns the fields of a transaction that names a hidden key in its comparison or in one branch.
func forbiddenTxn(r *rand.Rand, depth int) string {
	key, op := "own", forbiddenOp(r, depth)
	if r.IntN(2) == 0 { // the add fails, which would reveal the branch
		key, op = hiddenName(r), oneOf(r, `{"op":"get","key":"own"}`, `{"op":"add","key":"own","delta":1}`)
	}
	return fmt.Sprintf(`"if":[{"key":%q,"op":%q,%s}],%q:[%s]`, key, oneOf(r, "==", "<", ">"),
		oneOf(r, `"target":"value","value":"1"`, `"target":"version","number":1`, `"target":"field","field":"/n","json":1`), oneOf(r, "then", "else"), op)
}

// forbiddenRequest returns the method, target, body and headers of a request that a hiddenState's token may not make.
func forbiddenRequest(r *rand.Rand, leases []uint64) []string {
	name, n, lease := hiddenName(r), fmt.Sprint(1+r.IntN(4)), fmt.Sprint(oneOf(r, leases...))
	revision := fmt.Sprint(1 + r.IntN(12))
	key, lock, pool := "/v1/kv/"+name, "/v1/locks/"+name, "/v1/pools/"+name
	queue := "/v1/queues/" + name
	job := fmt.Sprintf("%s/jobs/%016x-%016x", queue, 1+r.IntN(12), 0)
	condition := oneOf(r, "X-None: 1", "If-Match: *", `If-Match: "`+revision+`"`)
	return oneOf(r, [][]string{
		{oneOf(r, "GET", "HEAD"), key + oneOf(r, "", "?consistency=stale", "?revision="+revision, "?wait_revision="+revision), "", condition},
		{oneOf(r, "PUT", "DELETE"), key + "?prev=true", "", condition},
		{"POST", key + oneOf(r, "?add=1", "?add=-2&min=0", "?touch=true"), "", "Idempotency-Key: " + n},
		{"PATCH", key, `{"n":2}`, condition},
		{"GET", oneOf(r, queue, job, queue+"/jobs?state=ready", "/v1/indexes/i"), ""},
		oneOf(r, []string{"POST", queue + oneOf(r, "/pause", "/resume"), ""}, []string{"PUT", queue + "/retention", `{"dead":"1h"}`}),
		{"POST", queue + "/jobs", `{"json":1}`},
		{"POST", queue + "/receive", oneOf(r, "", `{"wait":"1s"}`)},
		{"POST", job + oneOf(r, "/ack", "/nack", "/extend"), `{"receipt":"` + n + `"}`},
		oneOf(r, []string{"POST", job + "/retry", ""}, []string{"DELETE", job, ""}),
		{"GET", "/v1/indexes/i/report", ""},
		{"POST", "/v1/indexes/i/query", oneOf(r, "", `{"equal":[1]}`, `{"start":"a"}`, `{"count":true,"where":`+whereOf(isUsed)+`}`)},
		oneOf(r, []string{"PUT", "/v1/indexes/i", priceIndex}, []string{"DELETE", "/v1/indexes/i", ""}),
		{"GET", "/v1/kv?prefix=" + oneOf(r, "", name) + oneOf(r, "", "&count_only=true", "&delimiter=1", "&delimiter=/&usage=true", "&where="+url.QueryEscape(whereOf(isUsed)), "&revision="+revision), ""},
		{"GET", "/v1/kv?start=own", "", "Accept: " + oneOf(r, media.NDJSON, media.Protobuf)},
		{"DELETE", "/v1/kv?prefix=" + name, ""},
		{"POST", "/v1/txn", "{" + forbiddenTxn(r, 2) + "}"},
		{"POST", "/v1/batch", `{"ops":[` + forbiddenOp(r, 2) + "," + forbiddenOp(r, 0) + "]}", "Accept: " + oneOf(r, media.JSON, media.Protobuf)},
		{"GET", "/v1/watch?follow=false&prefix=" + name + oneOf(r, "", "&initial=true", "&oldest=true", "&from_revision="+revision), ""},
		{oneOf(r, "GET", "PUT", "DELETE"), "/v1/leases/" + lease, ""},
		{"PUT", "/v1/kv/own?lease=" + lease, ""},
		{"PUT", "/v1/kv/own", "", oneOf(r, "Trivet-Guard: "+name+"="+n, "Trivet-Owner: "+name+"/0="+n)},
		{"GET", oneOf(r, lock, "/v1/locks", "/v1/leases", "/v1/sessions", "/v1/snapshot", "/v1/log"), ""},
		{"POST", lock, oneOf(r, "", `{"wait":"1s"}`)},
		{"PUT", oneOf(r, lock, pool+"/instances/i"), `{"token":` + n + `}`},
		{"DELETE", oneOf(r, lock, pool+"/instances/i") + "?token=" + n, ""},
		{"GET", pool + oneOf(r, "", "/targets", "/instances/i", "/owner?key=k", "/owner?partition="+n), ""},
		{oneOf(r, "PUT", "DELETE"), pool, ""},
		{"POST", pool + "/instances/i/drain", ""},
		{"POST", pool + "/release", `{"partitions":[{"partition":0,"token":` + n + `}]}`},
		{"PUT", pool + "/followers/f", `{"revision":1}`},
	}...)
}

// Two servers that differ only in what a token may not read give it identical responses to forbidden requests.
func TestForbiddenResponsesRevealNothingAboutUnreadableData(t *testing.T) {
	for seed := range uint64(6) {
		r := rand.New(rand.NewPCG(seed, 0))
		a, b := newHiddenState(t, r), newHiddenState(t, r)
		require.Equal(t, a.leases, b.leases)
		for _, list := range []string{"indexes", "pools", "queues"} {
			require.Contains(t, a.do("GET", "/v1/"+list, "", a.token).body, `"`+list+`":[]`)
		}
		// A connection whose requests are all eligible never leaves the fast path.
		fast, other := a.client, b.client
		if seed%2 == 1 {
			other = http2Client(t, 0)
			fast = other
		}
		for range 300 {
			req := forbiddenRequest(r, a.leases)
			send := func(h hiddenState) response {
				if h.client = other; h.srv.router.findFast(req[1]) != nil {
					h.client = fast
				}
				reads := h.node.reads()
				got := h.do(req[0], req[1], req[2], append(req[3:], h.token)...)
				got.header.Del("Date")
				// The permissions that a lease or an index requires are part of the state.
				if !strings.HasPrefix(req[1], "/v1/leases/") && !strings.HasPrefix(req[1], "/v1/indexes/i") {
					require.Equal(t, reads, h.node.reads(), "seed %d: %q started a read", seed, req)
				}
				return got
			}
			got := send(a)
			require.Equal(t, got, send(b), "seed %d: %q", seed, req)
			if req[1] == "/v1/batch" {
				require.Equal(t, 2, strings.Count(got.body, "lacks: "), "seed %d: %q: %s", seed, req, got.body)
			} else {
				require.Equal(t, http.StatusForbidden, got.status, "seed %d: %q: %s", seed, req, got.body)
			}
		}
	}
}

// reads returns the number of calls to AwaitRead so far.
func (n *soloNode) reads() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.asked)
}

func TestTokenRevokedInFlightGetsNoCachedResult(t *testing.T) {
	node := newSoloNode()
	node.put(t, "secret", "hidden value")
	admin := node.withToken(t, 0, &trivetpb.APIToken{Name: "admin", Admin: true})
	app := node.withToken(t, 1, &trivetpb.APIToken{Name: "app", Rules: []*trivetpb.AccessRule{rule(access.Keys, "own", access.Write)}})
	node.onPropose = func(_ context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
		if string(commands[0].GetOp().GetPut().GetKey()) == "own" {
			node.revoke(t, app)
		}
		return node.apply(commands, nil)
	}
	d := openDoor(t, node, Config{RequireToken: true})
	var opened struct{ Session uint64 }
	d.do("POST", "/v1/sessions", "", admin).loosely(t, &opened)
	session := fmt.Sprintf("Trivet-Session: %d;seq=1", opened.Session)
	for range 2 { // the owner may retry
		require.Contains(t, d.do("PUT", "/v1/kv/secret?prev=true", "new", admin, session).body, "hidden value")
	}
	got := d.do("PUT", "/v1/kv/own?prev=true", "v", app, session)
	require.Equal(t, http.StatusUnauthorized, got.status, got.body)
	require.Equal(t, "unknown", got.problem(t).Outcome)
}

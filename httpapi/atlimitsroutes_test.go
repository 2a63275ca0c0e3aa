package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store"
)

const (
	// largestValue is the default limit on a value, and manyEntries that on a page of a list.
	largestValue = 1 << 20
	manyEntries  = request.MaxLimit
	// tenYears is the longest TTL.
	tenYears = `"87600h"`
)

// limitsMember is a server whose store has as much of everything as one request can return or change.
type limitsMember struct {
	t    *testing.T
	node *soloNode
	srv  *Server
	// lease has the keys under k/, or is 0 if they have been deleted.
	lease uint64
	// serial makes names unique.
	serial int
}

func newLimitsMember(t *testing.T) *limitsMember {
	m := &limitsMember{t: t, node: newSoloNode()}
	var err error
	m.srv, err = New(m.node, Config{MaxHeldBytes: 16 << 20, Authority: newAuthority(t)})
	require.NoError(t, err)
	t.Cleanup(func() { m.srv.Close() })
	return m
}

// do sends a request that must succeed, and returns the fields of its response if that is JSON.
func (m *limitsMember) do(method string, parts ...string) (fields map[string]json.RawMessage) {
	w := httptest.NewRecorder()
	m.srv.ServeHTTP(w, limitsRequest(method, parts...))
	assert.Less(m.t, w.Code, 300, "%s %.80s: %.300s", method, parts[0], w.Body)
	_ = json.Unmarshal(w.Body.Bytes(), &fields)
	return fields
}

// commit applies n commands, and retries those that are deferred.
func (m *limitsMember) commit(n int, command func(i int) *trivetpb.Command) {
	var pending []*trivetpb.Command
	for i := 0; i < n || len(pending) > 0; {
		for ; i < n && len(pending) < 1024; i++ {
			pending = append(pending, command(i))
		}
		results, err := m.node.apply(pending, nil)
		require.NoError(m.t, err)
		deferred := pending[:0]
		for j, r := range results {
			if r.Problem.IsDeferral() {
				deferred = append(deferred, pending[j])
			} else if r.Problem != nil {
				m.t.Fatal(r.Problem)
			}
		}
		pending = deferred
	}
}

func (m *limitsMember) putAll(n int, key, value string, lease uint64) {
	m.commit(n, func(i int) *trivetpb.Command {
		op := putOp(fmt.Sprintf(key, i), value)
		op.GetPut().Lease = lease
		return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: op}}
	})
}

// fillKeys ensures that k/ has as many keys as can be deleted at once, and returns the lease that they share.
func (m *limitsMember) fillKeys() uint64 {
	if info, ok := m.node.data.Lease(m.lease); !ok || info.Keys < store.MaxDeleteKeys {
		require.NoError(m.t, json.Unmarshal(m.do("POST", "/v1/leases", `{"ttl":"1h"}`)["lease"], &m.lease))
		m.putAll(store.MaxDeleteKeys, "k/%06d/", "v", m.lease)
	}
	return m.lease
}

func (m *limitsMember) unique(prefix string) string {
	m.serial++
	return fmt.Sprint(prefix, m.serial)
}

// arrayOf returns a JSON array of n elements, with the index in place of @.
func arrayOf(n int, element string) string {
	elements := make([]string, n)
	for i := range elements {
		elements[i] = strings.ReplaceAll(element, "@", fmt.Sprint(i))
	}
	return "[" + strings.Join(elements, ",") + "]"
}

// generators fills the store, and returns the generators of all routes. Some depend on the earlier ones.
func (m *limitsMember) generators() (all []generator) {
	var (
		escaped   = strings.Repeat("\x01", largestValue) // six times as large in JSON
		wide      = "{" + strings.Trim(arrayOf(80_000, `"m@":1`), "[]") + "}"
		longKey   = "/v1/kv/" + strings.Repeat("%01", store.MaxKeyBytes)
		longName  = strings.Repeat("n", store.MaxLockNameBytes)
		proto     = "Accept: " + media.Protobuf
		forms     = []string{"Accept: " + media.NDJSON, "Accept: " + media.EventStream, proto}
		page      = fmt.Sprint("limit=", manyEntries)
		ranges    = `{"op":"range","prefix":"k/","all":true}`
		oneParsed = uint64(32 << 20) // only a limited number of documents are parsed at a time
	)
	// add adds a generator, and returns it to be adjusted before the next.
	add := func(route string, request func() []string) *generator {
		all = append(all, generator{route: route, request: request})
		return &all[len(all)-1]
	}
	fixed := func(route string, parts ...string) *generator { return add(route, func() []string { return parts }) }
	plain := func(routes ...string) {
		for _, route := range routes {
			_, path, _ := strings.Cut(route, " ")
			fixed(route, path)
		}
	}
	after := func(prepare func(), route string, parts ...string) *generator {
		return add(route, func() []string { prepare(); return parts })
	}
	withKeys := func() { m.fillKeys() }
	withLongKey := func() { m.do("PUT", longKey, escaped) }

	// Keys.
	m.putAll(7, "large/%d", escaped, 0)
	m.do("PUT", "/v1/kv/wide", wide)
	withLongKey()
	withKeys()
	fixed("GET /v1/kv/{key}", longKey)
	fixed("GET /v1/kv/{key}", longKey+"?values=text")
	fixed("GET /v1/kv/{key}", "/v1/kv/wide?values=json").garbage = oneParsed
	fixed("PUT /v1/kv/{key}", longKey+"?prev=true", escaped)
	fixed("POST /v1/kv/{key}", "/v1/kv/counter?add=1&ttl=1h")
	after(func() { m.do("PUT", longKey+"?ttl=1h", escaped) }, "POST /v1/kv/{key}", longKey+"?touch=true")
	fixed("PATCH /v1/kv/{key}", "/v1/kv/wide", `{"m0":2}`).entries = 2
	after(withLongKey, "DELETE /v1/kv/{key}", longKey+"?prev=true")
	for _, prefix := range []string{"k/", "large/"} {
		fixed("GET /v1/kv", "/v1/kv?"+page+"&prefix="+prefix)
		fixed("GET /v1/kv", "/v1/kv?"+page+"&prefix="+prefix, "", proto)
		fixed("GET /v1/kv", "/v1/kv?prefix="+prefix, "", forms[0])
	}
	fixed("GET /v1/kv", "/v1/kv?prefix=k/&delimiter=/&"+page)
	mostConditions := arrayOf(store.MaxConditions, `{"field":"/m@","op":"in","json":`+arrayOf(store.MaxInValues, "1")+`}`)
	for _, params := range []string{page, "count_only=true"} {
		fixed("GET /v1/kv", "/v1/kv?"+params+"&where="+url.QueryEscape(mostConditions)).garbage = oneParsed
	}

	// Transactions and batches.
	fixed("POST /v1/txn", "/v1/txn", `{"then":[`+ranges+`]}`)
	fixed("POST /v1/txn", "/v1/txn", `{"then":[{"op":"range","prefix":"k/","all":true,"sort":"mod_revision","revision":`+fmt.Sprint(m.node.data.Revision())+`}]}`)
	fixed("POST /v1/txn", "/v1/txn", `{"then":`+arrayOf(request.MaxTxnOps, `{"op":"range","prefix":"k/","limit":200}`)+`}`)
	fixed("POST /v1/txn", "/v1/txn", `{"then":[{"op":"range","prefix":"large/"}]}`)
	fixed("POST /v1/txn", "/v1/txn", `{"if":[{"key":"wide","target":"field","field":"/m1","op":"==","json":1}]}`).garbage = oneParsed
	fixed("POST /v1/txn", "/v1/txn", `{"then":[{"op":"delete","key":"a"}],"if":`+
		arrayOf(store.MaxTxnInValues/store.MaxInValues, `{"key":"counter","where":[{"field":"","op":"in","json":`+arrayOf(store.MaxInValues, "@")+`}]}`)+`}`).garbage = 4 << 20 // the encoded values
	fixed("POST /v1/txn", "/v1/txn", `{"then":[{"op":"put","key":"a","value":""},`+ranges+`]}`)
	fixed("POST /v1/txn", "/v1/txn", `{"then":`+arrayOf(request.MaxTxnOps, `{"op":"put","key":"txn/@","value":"`+strings.Repeat("v", 32_000)+`"}`)+`}`)
	for _, accept := range []string{"", proto} {
		fixed("POST /v1/batch", "/v1/batch", `{"ops":`+arrayOf(request.MaxBatchOps, `{"op":"put","key":"batch/@","value":"v"}`)+`}`, accept)
		fixed("POST /v1/batch", "/v1/batch", `{"ops":`+arrayOf(7, `{"op":"get","key":"large/@"}`)+`}`, accept)
		fixed("POST /v1/batch", "/v1/batch", `{"ops":`+arrayOf(2, ranges)+`}`, accept)
		fixed("POST /v1/batch", "/v1/batch", `{"ops":`+arrayOf(20, `{"op":"txn","if":[{"prefix":"k/","target":"version","op":">","number":0}]}`)+`}`, accept)
		fixed("POST /v1/batch", "/v1/batch", `{"ops":`+arrayOf(100, `{"op":"txn","then":[{"op":"delete","key":"a"},`+ranges+`]}`)+`}`, accept).entries = 2
	}
	fixed("POST /v1/batch", "/v1/batch", `{"ops":`+arrayOf(100, `{"op":"range","prefix":"k/","limit":10000}`)+`}`, proto, fmt.Sprint(request.PartHeader, ": ", request.PageBytes))

	// Watches, of the largest values and of the largest revision.
	for _, form := range forms {
		fixed("GET /v1/watch", "/v1/watch?initial=true&follow=false", "", form)
	}
	after(withKeys, "DELETE /v1/kv", "/v1/kv?prefix=k/").entries = 4
	for _, form := range forms {
		add("GET /v1/watch", func() []string {
			return []string{fmt.Sprint("/v1/watch?prev=true&follow=false&from_revision=", m.node.data.Revision()), "", form}
		}).garbage = 4 << 20 // the one list of events that all watchers share
		fixed("GET /v1/watch", "/v1/watch?prefix=large/&oldest=true&prev=true&follow=false", "", form)
	}
	after(withKeys, "POST /v1/txn", "/v1/txn", `{"then":[{"op":"delete","prefix":"k/","prev":true}]}`).entries = 4

	// Leases and sessions.
	m.commit(manyEntries, func(int) *trivetpb.Command {
		return &trivetpb.Command{Command: &trivetpb.Command_SessionOpen{SessionOpen: &trivetpb.SessionOpen{TtlMs: 60_000}}}
	})
	fixed("POST /v1/leases", "/v1/leases", `{"ttl":`+tenYears+`}`)
	fixed("GET /v1/leases", "/v1/leases?"+page)
	for _, method := range []string{"GET", "PUT", "DELETE"} {
		add(method+" /v1/leases/{id}", func() []string {
			return []string{fmt.Sprint("/v1/leases/", m.fillKeys(), map[string]string{"GET": "?" + page}[method])}
		}).entries = map[string]uint64{"DELETE": 4}[method]
	}
	fixed("POST /v1/sessions", "/v1/sessions", `{"ttl":"24h"}`)
	fixed("GET /v1/sessions", "/v1/sessions?"+page)
	for _, method := range []string{"PUT", "DELETE"} {
		add(method+" /v1/sessions/{id}", func() []string { return []string{"/v1/sessions/" + string(m.do("POST", "/v1/sessions")["session"])} })
	}

	// Locks, each with a lease.
	m.commit(manyEntries, func(i int) *trivetpb.Command {
		return &trivetpb.Command{Command: &trivetpb.Command_LockAcquire{LockAcquire: &trivetpb.LockAcquire{Name: fmt.Append(nil, i), Owner: longName, TtlMs: 60_000}}}
	})
	lock := func() (path, token string) {
		path = "/v1/locks/" + (m.unique("") + longName)[:store.MaxLockNameBytes]
		return path, string(m.do("POST", path, `{"ttl":"1h"}`)["token"])
	}
	fixed("GET /v1/locks", "/v1/locks?"+page)
	fixed("POST /v1/locks/{name}", "/v1/locks/"+longName, `{"ttl":`+tenYears+`,"wait":"1h","owner":"`+longName+`"}`)
	fixed("GET /v1/locks/{name}", "/v1/locks/"+longName)
	add("PUT /v1/locks/{name}", func() []string { path, token := lock(); return []string{path, `{"token":` + token + `}`} })
	add("DELETE /v1/locks/{name}", func() []string { path, token := lock(); return []string{path + "?token=" + token} })

	// Queues.
	enqueue := func(n int, queue func(i int) string, value string) {
		m.commit(n, func(i int) *trivetpb.Command {
			op := &trivetpb.Op{Op: &trivetpb.Op_Enqueue{Enqueue: &trivetpb.EnqueueOp{Queue: []byte(queue(i)), Value: []byte(value)}}}
			return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: op}}
		})
	}
	enqueue(manyEntries, func(i int) string { return fmt.Sprint("q", i) }, "v")
	fixed("GET /v1/queues", "/v1/queues?"+page)
	fixed("POST /v1/queues/{queue}/jobs", "/v1/queues/"+longName+"/jobs", `{"value":"`+strings.Repeat("v", largestValue)+`"}`)
	fixed("GET /v1/queues/{queue}", "/v1/queues/"+longName)
	after(func() {
		enqueue(store.MaxReceiveJobs, func(int) string { return "full" }, escaped[:store.MaxReceiveBytes/store.MaxReceiveJobs])
	}, "POST /v1/queues/{queue}/receive", "/v1/queues/full/receive", `{"limit":100}`)
	job := func() (path, receipt string) {
		queue := m.unique("single")
		enqueue(1, func(int) string { return queue }, "v")
		var jobs []struct{ ID, Receipt string }
		require.NoError(m.t, json.Unmarshal(m.do("POST", "/v1/queues/"+queue+"/receive")["jobs"], &jobs))
		return "/v1/queues/" + queue + "/jobs/" + jobs[0].ID, `{"receipt":"` + jobs[0].Receipt + `"`
	}
	for _, action := range [][2]string{{"ack", ""}, {"extend", ""}, {"nack", `,"error":"` + strings.Repeat("e", largestValue) + `"`}} {
		add("POST /v1/queues/{queue}/jobs/{id}/"+action[0], func() []string {
			path, receipt := job()
			return []string{path + "/" + action[0], receipt + action[1] + "}"}
		})
	}
	dead := func() string {
		path, receipt := job()
		m.do("POST", path+"/nack", receipt+`,"dead":true}`)
		return path
	}
	add("POST /v1/queues/{queue}/jobs/{id}/retry", func() []string { return []string{dead() + "/retry"} })
	add("DELETE /v1/queues/{queue}/jobs/{id}", func() []string { return []string{dead()} })
	add("GET /v1/queues/{queue}/jobs/{id}", func() []string { return []string{dead()} })
	enqueue(manyEntries, func(int) string { return "long" }, "v")
	fixed("GET /v1/queues/{queue}/jobs", "/v1/queues/long/jobs?state=ready&"+page)
	fixed("POST /v1/queues/{queue}/pause", "/v1/queues/"+longName+"/pause")
	fixed("POST /v1/queues/{queue}/resume", "/v1/queues/"+longName+"/resume")
	fixed("PUT /v1/queues/{queue}/retention", "/v1/queues/"+longName+"/retention", `{"dead":"3650d"}`)

	// Indexes.
	const fields = `"fields":[{"field":"/a","type":"decimal"},{"field":"/b","type":"decimal"},{"field":"/c","type":"decimal"},{"field":"/d","type":"decimal"}]`
	m.do("PUT", "/v1/indexes/docs", `{"prefix":"docs/","strict":false,`+fields+`}`)
	m.putAll(manyEntries, "docs/%d", `{"a":1,"b":2,"c":3,"d":4}`, 0)
	m.putAll(maxReportItems, "docs/invalid%d", "{", 0)
	for i := range 62 {
		m.do("PUT", fmt.Sprint("/v1/indexes/i", i), fmt.Sprintf(`{"prefix":"i%d/",%s}`, i, fields))
	}
	after(withKeys, "PUT /v1/indexes/{index}", "/v1/indexes/keys", `{"prefix":"k/",`+fields+`}`)
	plain("GET /v1/indexes")
	fixed("GET /v1/indexes/{index}", "/v1/indexes/docs")
	fixed("GET /v1/indexes/{index}/report", fmt.Sprint("/v1/indexes/docs/report?limit=", maxReportItems))
	for _, accept := range []string{"", proto} {
		fixed("POST /v1/indexes/{index}/query", "/v1/indexes/docs/query", `{"limit":10000,"count":true,"in":`+arrayOf(store.MaxInValues, "@")+`}`, accept)
		fixed("POST /v1/indexes/{index}/query", "/v1/indexes/docs/query", `{"limit":10000,"count":true,"where":[{"field":"/none","op":"is_null"}]}`, accept)
	}
	fixed("POST /v1/batch", "/v1/batch", `{"ops":`+arrayOf(200, `{"op":"query","index":"docs","query":{"limit":1,"count":true}}`)+`}`)
	fixed("DELETE /v1/indexes/{index}", "/v1/indexes/docs")

	// Pools.
	const pool, instance = "/v1/pools/p", "/v1/pools/p/instances/first"
	m.do("PUT", pool, `{"partitions":4096,"moves":4096,"settle":"1m"}`)
	m.do("PUT", instance, `{"address":"10.0.0.1:80"}`)
	for i := range 998 {
		m.do("PUT", fmt.Sprint("/v1/pools/p", i), `{"partitions":1}`)
	}
	fixed("PUT /v1/pools/{pool}", "/v1/pools/last", `{"partitions":4096}`)
	plain("GET /v1/pools")
	fixed("GET /v1/pools/{pool}/instances/{id}", instance).garbage = 512 << 10 // the partitions, to count them
	fixed("PUT /v1/pools/{pool}/instances/{id}", instance, `{"address":"10.0.0.1:80","replace":true}`).garbage = 512 << 10
	joinAll := sync.OnceFunc(func() {
		m.commit(9_997, func(i int) *trivetpb.Command {
			join := &trivetpb.PoolJoin{Pool: []byte("p"), Id: fmt.Append(nil, "i", i), Address: fmt.Append(nil, "10.0.0.2:", i+1), Weight: 1}
			return &trivetpb.Command{Command: &trivetpb.Command_PoolJoin{PoolJoin: join}}
		})
	})
	after(joinAll, "PUT /v1/pools/{pool}/instances/{id}", pool+"/instances/last", `{"address":"10.0.0.3:80","replace":true}`)
	fixed("PUT /v1/pools/{pool}/followers/{id}", pool+"/followers/f", `{"revision":1,"applied":2,"busy":`+arrayOf(9_997, `"i@"`)+`,"moving":`+arrayOf(request.MaxPartitions, "@")+`}`)
	fixed("GET /v1/pools/{pool}", pool)
	fixed("GET /v1/pools/{pool}/targets", pool+"/targets")
	fixed("GET /v1/pools/{pool}/owner", pool+"/owner?partition=4095")
	fixed("DELETE /v1/pools/{pool}/followers/{id}", pool+"/followers/f")
	fixed("POST /v1/pools/{pool}/instances/{id}/drain", instance+"/drain").garbage = 512 << 10 // the partitions, to count them
	add("POST /v1/pools/{pool}/release", func() []string {
		var owned []struct {
			Partition int    `json:"partition"`
			Token     uint64 `json:"token"`
		}
		assert.NoError(m.t, json.Unmarshal(m.do(http.MethodGet, instance)["partitions"], &owned))
		assert.Equal(m.t, request.MaxPartitions, len(owned))
		body, err := json.Marshal(owned)
		require.NoError(m.t, err)
		return []string{pool + "/release", `{"partitions":` + string(body) + `}`}
	})
	fixed("DELETE /v1/pools/{pool}/instances/{id}/drain", instance+"/drain")
	fixed("DELETE /v1/pools/{pool}/instances/{id}", instance)
	fixed("DELETE /v1/pools/{pool}", pool+"?force=true")

	// Administration.
	m.commit(9_990, func(i int) *trivetpb.Command {
		_, hash := access.Secret([32]byte{1, byte(i), byte(i >> 8)})
		token := &trivetpb.APIToken{Name: fmt.Sprint("t", i), Hash: hash[:], Metrics: true}
		return &trivetpb.Command{Command: &trivetpb.Command_TokenCreate{TokenCreate: &trivetpb.TokenCreate{Token: token}}}
	})
	rules := `","rules":` + arrayOf(64, `{"keys":"@`+longName[:62]+`","right":"read"}`) + `}`
	token := func() map[string]json.RawMessage {
		return m.do("POST", "/v1/tokens", `{"name":"`+m.unique("new")+rules)
	}
	fixed("POST /v1/tokens", "/v1/tokens", `{"name":"`+longName[:128]+rules)
	plain("GET /v1/tokens")
	add("GET /v1/tokens/self", func() []string {
		return []string{"/v1/tokens/self", "", "Authorization: Bearer " + strings.Trim(string(token()["token"]), `"`)}
	})
	add("DELETE /v1/tokens/{id}", func() []string { return []string{"/v1/tokens/" + strings.Trim(string(token()["id"]), `"`)} })
	fixed("POST /v1/free", "/v1/free", `{"name":"t0","leases":true}`)
	for i := range 63 {
		m.do("PUT", fmt.Sprintf("/v1/quotas?prefix=quota%d/", i), `{"limit_bytes":1000000}`)
	}
	fixed("PUT /v1/quotas", "/v1/quotas?prefix=k/", `{"limit_bytes":1000000000}`)
	plain("GET /v1/quotas")
	fixed("DELETE /v1/quotas", "/v1/quotas?prefix=k/")
	add("GET /v1/log", func() []string {
		m.node.keepsLog, m.node.logFirst = true, m.node.index+1
		m.putAll(7, "large/%d", escaped, 0)
		return []string{fmt.Sprint("/v1/log?from_index=", m.node.logFirst)}
	}).garbage = 16 << 20 // an entry, for each of maxLogs
	add("POST /v1/compact", func() []string {
		m.node.keepsLog = false
		return []string{"/v1/compact", fmt.Sprintf(`{"revision":%d}`, m.node.data.Revision())}
	})
	fixed("GET /v1/snapshot", "/v1/snapshot").garbage = 16 << 20 // for each of maxSnapshots

	// The member and the cluster.
	plain("GET /v1/status", "GET /v1/activity", "GET /livez", "GET /readyz", "GET /v1/openapi.json", "GET /", "GET /ui", "GET /v1/ca", "GET /v1/cluster", "POST /v1/cluster/finalize")
	after(func() { m.do("GET", "/ui/") }, "GET /ui/{file}", "/ui/") // the first request prepares the files
	fixed("GET /metrics", "/metrics").garbage = 32 << 20            // for each of maxScrapes
	fixed("POST /v1/join", "/v1/join", joinDocument(m.t, "n4"))
	fixed("POST /v1/cluster/members", "/v1/cluster/members", `{"id":"`+longName[:64]+`","peer":"10.0.0.4:7171"}`)
	fixed("POST /v1/cluster/members/{id}/promote", "/v1/cluster/members/n2/promote")
	fixed("POST /v1/cluster/members/{id}/demote", "/v1/cluster/members/n2/demote")
	fixed("POST /v1/cluster/transfer", "/v1/cluster/transfer", `{"to":"n2"}`)
	fixed("DELETE /v1/cluster/members/{id}", "/v1/cluster/members/n2")

	// These replace the state or its history.
	fixed("POST /v1/advance", "/v1/advance", fmt.Sprintf(`{"at_least":%d}`, uint64(1)<<40))
	add("PUT /v1/snapshot", func() []string {
		w := httptest.NewRecorder()
		m.srv.ServeHTTP(w, limitsRequest(http.MethodGet, "/v1/snapshot"))
		return []string{"/v1/snapshot", w.Body.String()}
	}).garbage = 256 << 20 // one at a time, and checked against the members' memory first
	return all
}

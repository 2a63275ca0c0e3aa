package differential

import (
	"fmt"
	"math"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// generator draws steps. The same seed gives the same ones, as long as the store that it
// is told of does the same.
type generator struct {
	*rand.Rand
	now       int64 // the newest revision of the sequence, as a step counts
	compacted int64
	// deletesAll is whether the txn that is drawn may delete all keys from one on, instead of
	// having puts that keep a value or a lease. Both in one, as delete {key:"\x00"
	// range_end:"\x00"} and put {key:"a" ignore_value:true}, crash every member of etcd 3.7.3:
	// it does not see that they overlap, and misses the value.
	deletesAll bool
}

// keys are few, so that requests meet. More than 12 would be too many: etcd sorts with an
// algorithm that is stable only up to there, so equal items would come in any order.
var keys = []string{"a", "a/", "a/1", "a/2", "b", "b/1", "c", "0", "\x00", "\x00\x01", "\xff", "\xff\xfe"}

var values = []string{"", "0", "1", "2", "10", "x", "\x00", "\xff\xfe", "a longer value, of some words"}

// pick returns one of several.
func pick[T any](g *generator, of ...T) T { return of[g.IntN(len(of))] }

// sometimes is true once in n times.
func (g *generator) sometimes(n int) bool { return g.IntN(n) == 0 }

func (g *generator) key() []byte {
	if g.sometimes(60) {
		return nil
	}
	return []byte(pick(g, keys...))
}

// interval returns a key and the end of a range: none, a prefix, all that follows, or any
// other key, which may come before the first.
func (g *generator) interval() (key, end []byte) {
	key = g.key()
	switch g.IntN(8) {
	case 0, 1:
		return key, []byte{0}
	case 2:
		return []byte{0}, []byte{0}
	case 3, 4:
		if len(key) > 0 && key[len(key)-1] < 0xff {
			end = append(end, key...)
			end[len(end)-1]++
		}
		return key, end
	case 5:
		return key, g.key()
	}
	return key, nil
}

// revision returns one to read or watch at: mostly none.
func (g *generator) revision(otherwise int) int64 {
	if !g.sometimes(otherwise) {
		return 0
	}
	switch g.IntN(12) {
	case 0:
		return -1
	case 1:
		return math.MaxInt64
	case 2:
		return g.now + 1 + g.Int64N(3)
	case 3:
		return max(g.compacted-1, 1)
	}
	return max(g.compacted, 1) + g.Int64N(max(g.now-g.compacted, 0)+1)
}

func (g *generator) lease() int64 {
	switch g.IntN(4) {
	case 0:
		return firstServerLease + g.Int64N(3)
	case 1:
		return 1 + g.Int64N(20) // most likely there is none
	}
	return 1 + g.Int64N(4)
}

func (g *generator) rangeRequest() *pb.RangeRequest {
	r := &pb.RangeRequest{Revision: g.revision(4), Serializable: g.sometimes(5), KeysOnly: g.sometimes(8), CountOnly: g.sometimes(8)}
	r.Key, r.RangeEnd = g.interval()
	if g.sometimes(3) {
		r.Limit = pick[int64](g, 1, 2, 3, 5, 100, -1, math.MaxInt64)
	}
	if g.sometimes(3) {
		r.SortTarget = pb.RangeRequest_SortTarget(g.IntN(5))
		r.SortOrder = pb.RangeRequest_SortOrder(g.IntN(3))
	}
	if g.sometimes(40) {
		r.SortTarget = pick[pb.RangeRequest_SortTarget](g, 5, -1)
	}
	if g.sometimes(40) {
		r.SortOrder = pick[pb.RangeRequest_SortOrder](g, 3, -1)
	}
	for _, bound := range []*int64{&r.MinModRevision, &r.MaxModRevision, &r.MinCreateRevision, &r.MaxCreateRevision} {
		*bound = g.revision(10)
	}
	return r
}

func (g *generator) putRequest() *pb.PutRequest {
	r := &pb.PutRequest{Key: g.key(), Value: []byte(pick(g, values...)), PrevKv: g.sometimes(3)}
	if g.sometimes(4) {
		r.Lease = g.lease()
	}
	if g.sometimes(12) {
		r.IgnoreValue = true
		if !g.sometimes(4) {
			r.Value = nil
		}
	}
	if g.sometimes(12) {
		r.IgnoreLease = true
		if !g.sometimes(4) {
			r.Lease = 0
		}
	}
	return r
}

func (g *generator) deleteRequest() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{PrevKv: g.sometimes(2)}
	if r.Key, r.RangeEnd = g.interval(); !g.sometimes(4) {
		r.RangeEnd = nil // the store would mostly be empty
	}
	return r
}

func (g *generator) compare() *pb.Compare {
	c := &pb.Compare{Result: pb.Compare_CompareResult(g.IntN(4)), Target: pb.Compare_CompareTarget(g.IntN(5)), Key: g.key()}
	if g.sometimes(3) {
		c.Key, c.RangeEnd = g.interval()
	}
	of := c.Target
	if g.sometimes(15) { // the value of another target, or none
		of = pb.Compare_CompareTarget(g.IntN(6))
	}
	small := g.Int64N(5) - 1
	switch of {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: small}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: g.revision(2)}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: g.revision(2)}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: []byte(pick(g, values...))}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: pick(g, 0, g.lease())}
	}
	return c
}

// txnDepth is how many txns may be in each other, within the first.
const txnDepth = 3

func (g *generator) txnRequest(depth int) *pb.TxnRequest {
	if depth == txnDepth {
		g.deletesAll = g.sometimes(3)
	}
	r := &pb.TxnRequest{}
	for range g.IntN(3) {
		r.Compare = append(r.Compare, g.compare())
	}
	for range g.IntN(4) {
		r.Success = append(r.Success, g.op(depth))
	}
	for range g.IntN(4) {
		r.Failure = append(r.Failure, g.op(depth))
	}
	return r
}

func (g *generator) op(depth int) *pb.RequestOp {
	switch n := g.IntN(40); {
	case n == 0:
		return &pb.RequestOp{}
	case n < 12:
		r := g.rangeRequest()
		r.Revision = max(r.Revision, 0) // a negative one is among the Differences, and would end many sequences
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
	case n < 18:
		r := g.deleteRequest()
		if !g.deletesAll && string(r.RangeEnd) == "\x00" {
			r.RangeEnd = nil
		}
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
	case n < 25 && depth > 0:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: g.txnRequest(depth - 1)}}
	}
	r := g.putRequest()
	if g.deletesAll {
		r.IgnoreValue, r.IgnoreLease = false, false
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func (g *generator) grantRequest() *pb.LeaseGrantRequest {
	// Shorter ones would end within a sequence, at a moment of the server's choice.
	r := &pb.LeaseGrantRequest{TTL: pick[int64](g, 100, 1000, 86400, 7*86400, 315_360_000, 9_000_000_001, math.MaxInt64)}
	if !g.sometimes(3) {
		r.ID = 1 + g.Int64N(4)
	}
	return r
}

func (g *generator) compactionRequest() *pb.CompactionRequest {
	r := &pb.CompactionRequest{Revision: g.revision(1), Physical: g.sometimes(2)}
	if r.Revision > g.compacted && r.Revision <= g.now {
		g.compacted = r.Revision
	}
	return r
}

func (g *generator) watchStep() step {
	w := watch{stream: g.IntN(3), member: g.IntN(3)}
	if g.sometimes(4) {
		w.request = &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: g.Int64N(4)}}}
		return w
	}
	r := &pb.WatchCreateRequest{StartRevision: g.revision(2), PrevKv: g.sometimes(2), ProgressNotify: g.sometimes(4), Fragment: g.sometimes(4)}
	r.Key, r.RangeEnd = g.interval()
	if g.sometimes(4) {
		r.WatchId = g.Int64N(6) - 1
	}
	for g.sometimes(5) {
		r.Filters = append(r.Filters, pb.WatchCreateRequest_FilterType(g.IntN(3)))
	}
	w.request = &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}
	return w
}

// next draws a step.
func (g *generator) next() step {
	member := g.IntN(3)
	one := func(method string, r proto.Message) step {
		if g.sometimes(30) {
			// A field of a version to come.
			r.ProtoReflect().SetUnknown(protowire.AppendString(protowire.AppendTag(nil, 1000, protowire.BytesType), "new"))
		} else if path := paths[method]; path != "" && g.sometimes(8) {
			return post{path: path, body: r, member: member}
		}
		return call{method: method, requests: []proto.Message{r}, member: member}
	}
	switch n := g.IntN(100); {
	case n < 26:
		return one("KV/Put", g.putRequest())
	case n < 46:
		return one("KV/Range", g.rangeRequest())
	case n < 48:
		r := g.rangeRequest()
		if r.SortOrder == pb.RangeRequest_NONE {
			r.SortTarget = pb.RangeRequest_KEY // etcd sorts the parts that it sends, each by itself
		}
		return one("KV/RangeStream", r)
	case n < 54:
		return one("KV/DeleteRange", g.deleteRequest())
	case n < 76:
		return one("KV/Txn", g.txnRequest(txnDepth))
	case n < 80:
		return one("Lease/LeaseGrant", g.grantRequest())
	case n < 82:
		return one("Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: g.lease()})
	case n < 84:
		return one("Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: g.lease(), Keys: g.sometimes(2)})
	case n < 85:
		return one("Lease/LeaseLeases", &pb.LeaseLeasesRequest{})
	case n < 87:
		c := call{method: "Lease/LeaseKeepAlive", member: member}
		for range 1 + g.IntN(3) {
			c.requests = append(c.requests, &pb.LeaseKeepAliveRequest{ID: g.lease()})
		}
		return c
	case n < 88:
		return one("KV/Compact", g.compactionRequest())
	case n < 95:
		return g.watchStep()
	case n < 97:
		return events{}
	case n < 98:
		return g.damaged(member)
	case n < 99:
		return g.badJSON(member)
	}
	return call{method: pick(g, "KV/Range", "KV/Put", "KV/Nothing", "Nothing/Range"), raw: []byte{}, member: member}
}

// paths are where the JSON gateway has the methods.
var paths = map[string]string{
	"KV/Put": "/v3/kv/put", "KV/Range": "/v3/kv/range", "KV/DeleteRange": "/v3/kv/deleterange", "KV/Txn": "/v3/kv/txn",
	"KV/Compact": "/v3/kv/compaction", "Lease/LeaseGrant": "/v3/lease/grant", "Lease/LeaseRevoke": "/v3/lease/revoke",
	"Lease/LeaseTimeToLive": "/v3/lease/timetolive", "Lease/LeaseLeases": "/v3/lease/leases",
}

// damaged is a request whose bytes were cut or changed.
func (g *generator) damaged(member int) step {
	b, err := proto.Marshal(g.rangeRequest())
	if err != nil {
		panic(fmt.Sprintf("a request that was just made: %v", err))
	}
	if g.sometimes(2) {
		b = b[:g.IntN(len(b)+1)]
	} else if len(b) > 0 {
		b[g.IntN(len(b))] = byte(g.Uint32())
	}
	return call{method: "KV/Range", raw: b, member: member}
}

// badJSON is a request to the gateway that a program might send by mistake, or one that
// looks like it and is good.
func (g *generator) badJSON(member int) step {
	if g.sometimes(5) {
		// All that are granted have a time: without one they would end within a sequence.
		return post{path: "/v3/lease/grant", member: member, json: pick(g, `{"TTL":"100","ID":"3"}`, `{"TTL":100,"ID":3}`, `{"TTL":"x"}`,
			`{"TTL":-5000000000000000000000}`, `{"TTL":true}`, `[100]`)}
	}
	return post{
		path:   pick(g, "/v3/kv/range", "/v3/kv/put", "/v3/kv/txn", "/v3/kv/deleterange", "/v3/kv/nothing", "/v3beta/kv/range", "/v3/kv/range/"),
		verb:   pick(g, "", "", "", "", "GET", "PUT"),
		member: member,
		json: pick(g, ``, `{}`, `{`, `[]`, `null`, `1`, `"a"`, `{"key":"YQ=="`, `{"key":"YQ"}`, `{"key":"a"}`, `{"key":"!"}`, `{"key":1}`, `{"key":null}`,
			`{"key":["YQ=="]}`, `{"Key":"YQ=="}`, `{"key":"YQ==","key":"Yg=="}`, `{"key":"YQ==","new":1}`, `{"key":"YQ==","limit":1}`,
			`{"key":"YQ==","limit":"1"}`, `{"key":"YQ==","limit":"x"}`, `{"key":"YQ==","limit":1.5}`, `{"key":"YQ==","limit":1e30}`,
			`{"key":"YQ==","rangeEnd":"AA=="}`, `{"key":"YQ==","range_end":"AA=="}`, `{"key":"YQ==","sort_order":"ASCEND"}`,
			`{"key":"YQ==","sort_order":1}`, `{"key":"YQ==","sort_order":"UP"}`, `{"key":"YQ==","serializable":"true"}`, `{"key":"_-8="}`, `{"key":"/+8="}`,
			`{"key":"YQ=="} {"key":"Yg=="}`, `{"key":"YQ=="}x`,
			`{"compare":[{"key":"YQ==","target":"MOD","mod_revision":"0"}]}`, `{"compare":[{"key":"YQ==","version":"0","mod_revision":"0"}]}`,
			`{"success":[{"requestPut":{"key":"YQ==","value":"YQ=="}}]}`, `{"success":[{"request_put":{"key":"YQ=="},"request_range":{"key":"YQ=="}}]}`),
	}
}

package httpapi

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

const testDeadline, testDeadlineMS = "2030-01-01T00:00:00Z", 1_893_456_000_000

// putDated writes n keys with a prefix.
func (d dataServer) putDated(t *testing.T, prefix, value string, n int, unixMS uint64) {
	var puts []*trivetpb.Command
	for i := range n {
		put := &trivetpb.PutOp{Key: fmt.Append(nil, prefix, i), Value: []byte(value), ExpiresAtMs: unixMS}
		puts = append(puts, &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Put{Put: put}}}})
	}
	_, err := d.node.apply(puts, nil)
	require.NoError(t, err)
}

// newBacklogServer returns a server with keys that expire just before testDeadline. Its node has no
// leader's clock, so only the requests' own entries delete them.
func newBacklogServer(t *testing.T) dataServer {
	d := newDataServer(t, Config{})
	d.expect("PUT /v1/indexes/backlog", `{"prefix":"backlog/","fields":[{"field":"/a","type":"text"}]}`, 202, "ready")
	d.node.unixMS = testDeadlineMS - 2
	d.node.onRead = func(_ context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
		return raftnode.Proof{Consistency: o.Consistency, Proven: true, Time: store.WallTime{MajorityMS: d.node.unixMS}}, nil
	}
	d.node.onPropose = func(_ context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
		results, err := d.node.apply(commands, nil)
		if err == nil && results[0].Problem.IsDeferral() {
			return d.node.apply(commands, nil)
		}
		return results, err
	}
	d.putDated(t, "backlog/", `{"a":"other"}`, 12_000, testDeadlineMS-1)
	return d
}

func TestRequestsDoNotSeeExpiredKeysThatStillAwaitDeletion(t *testing.T) {
	d := newBacklogServer(t)
	for _, name := range []string{"query", "unique"} {
		d.expect("PUT /v1/indexes/"+name, `{"prefix":"`+name+`/","unique":true,"fields":[{"field":"/a","type":"text"}]}`, 202, "ready")
	}
	requests := map[string]struct {
		request, body string
		status        int
	}{
		"get":    {"GET /v1/kv/get/1", "", 404},
		"list":   {"GET /v1/kv?prefix=list/", "", 200},
		"txn":    {"POST /v1/txn", `{"then":[{"op":"get","key":"txn/1"}]}`, 200},
		"batch":  {"POST /v1/batch", `{"ops":[{"op":"get","key":"batch/1"}]}`, 200},
		"query":  {"POST /v1/indexes/query/query", `{"equal":["secret"]}`, 200},
		"unique": {"PUT /v1/kv/unique/2", `{"a":"secret"}`, 201},
		"patch":  {"PATCH /v1/kv/patch/1", `{"b":1}`, 404},
	}
	for name := range requests {
		d.expect("PUT /v1/kv/"+name+"/1?expires_at="+testDeadline, `{"a":"secret"}`, 201, "")
	}
	index := d.node.data.Index()
	d.expect("GET /v1/kv?prefix=backlog/&limit=1", "", 200, "backlog/0")
	d.node.unixMS = testDeadlineMS
	d.expect("GET /v1/kv/other", "", 404, "")
	d.expect("GET /v1/kv/get/1?consistency=stale", "", 200, "secret")
	require.Equal(t, index, d.node.data.Index(), "these reads need no commit")

	for name, r := range requests {
		require.NotContains(t, d.expect(r.request, r.body, r.status, "").body, "secret", name)
	}
	commit := d.node.onPropose
	d.node.onPropose = func(context.Context, []*trivetpb.Command) ([]*trivetpb.Result, error) {
		return nil, &trivetpb.Problem{Code: trivetpb.Code_OVERLOADED}
	}
	d.expect("GET /v1/kv?prefix=backlog/&timeout=50ms", "", 504, "still being deleted")
	d.node.onPropose = commit
	d.expect("GET /v1/kv?prefix=backlog/&timeout=1m", "", 200, `"items":[]`)
}

func TestAReadWaitsOnlyForDeletionOfExpiredKeysThatAffectItsResult(t *testing.T) {
	d := newBacklogServer(t)
	for _, name := range []string{"list", "page", "offset", "count"} {
		value := `{"a":"` + name + `"}`
		d.putDated(t, "backlog/"+name+"/a", value, 2, testDeadlineMS+1)
		d.putDated(t, "backlog/"+name+"/b", value, 300, testDeadlineMS)
		d.putDated(t, "backlog/"+name+"/c", value, 300, testDeadlineMS+1)
	}
	d.node.unixMS = testDeadlineMS
	const query = "POST /v1/indexes/backlog/query"
	index := d.node.data.Index()
	d.expect("GET /v1/kv?prefix=backlog/list/c", "", 200, `"count":300`)
	d.expect(query, `{"equal":["page"],"reverse":true,"limit":1}`, 200, "page/c99")
	require.Equal(t, index, d.node.data.Index(), "these reads need no commit")

	d.expect("GET /v1/kv?prefix=backlog/list/", "", 200, `"count":302`)
	d.expect(query, `{"equal":["page"],"limit":3}`, 200, "page/c0")
	d.expect(query, `{"equal":["offset"],"offset":2,"limit":1}`, 200, "offset/c0")
	d.expect(query, `{"equal":["count"],"count":true,"limit":0}`, 200, `"count":302`)
	require.True(t, d.node.data.MayBeOverdue(store.WallTime{MajorityMS: testDeadlineMS - 1}), "the backlog has lasted")
	d.expect(query+"?timeout=1m", `{"count":true,"limit":0}`, 200, `"count":1208`)
}

func TestExpiresAtIsRejectedIfMalformedOrCombinedWithAPausingTTL(t *testing.T) {
	d := newDataServer(t, Config{})
	d.expect("PUT /v1/kv/k?expires_at=1893456000", "", 400, "RFC 3339")
	d.expect("PUT /v1/kv/k?expires_at=2030-01-01T00:00:00Z&ttl=1m&ttl_pauses=true", "", 400, "cannot be used with")
	d.expect("POST /v1/txn", `{"then":[{"op":"put","key":"k","value":"","ttl":"1m","ttl_pauses":true,"expires_at":"2030-01-01T00:00:00Z"}]}`, 400, "cannot be used with")
}

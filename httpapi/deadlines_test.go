package httpapi

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/raftnode"
	"trivet/trivetpb"
)

// The node has no leader's clock, so only the requests' own entries delete overdue keys.
func TestNoRequestSeesAnOverdueKeyDuringABacklog(t *testing.T) {
	d := newDataServer(t, Config{})
	const deadline, deadlineMS = "2030-01-01T00:00:00Z", 1_893_456_000_000
	d.node.unixMS = deadlineMS - 2
	d.node.onRead = func(_ context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
		return raftnode.Proof{Consistency: o.Consistency, Proven: true, UnixMS: d.node.unixMS}, nil
	}
	d.node.onPropose = func(_ context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
		results, err := d.node.apply(commands, nil)
		if err == nil && results[0].Problem.IsDeferral() {
			return d.node.apply(commands, nil)
		}
		return results, err
	}
	var backlog []*trivetpb.Command
	for i := range 8000 {
		put := &trivetpb.PutOp{Key: fmt.Append(nil, "backlog/", i), ExpiresAtMs: deadlineMS - 1}
		backlog = append(backlog, &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Put{Put: put}}}})
	}
	_, err := d.node.apply(backlog, nil)
	require.NoError(t, err)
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
		d.expect("PUT /v1/kv/"+name+"/1?expires_at="+deadline, `{"a":"secret"}`, 201, "")
	}
	index := d.node.data.Index()
	d.expect("GET /v1/kv?prefix=backlog/&limit=1", "", 200, "backlog/0")
	d.node.unixMS = deadlineMS
	d.expect("GET /v1/kv/other", "", 404, "")
	d.expect("GET /v1/kv/get/1?consistency=stale", "", 200, "secret")
	require.Equal(t, index, d.node.data.Index(), "these reads need no commit")

	for name, r := range requests {
		require.NotContains(t, d.expect(r.request, r.body, r.status, "").body, "secret", name)
	}
	d.expect("GET /v1/kv?prefix=backlog/&timeout=10ms", "", 504, "still being deleted")
	for d.node.data.MayBeOverdue(deadlineMS) {
		d.node.put(t, "other", "")
	}
	d.expect("GET /v1/kv?prefix=backlog/", "", 200, `"items":[]`)
}

func TestInvalidExpiryTimes(t *testing.T) {
	d := newDataServer(t, Config{})
	d.expect("PUT /v1/kv/k?expires_at=1893456000", "", 400, "RFC 3339")
	d.expect("PUT /v1/kv/k?expires_at=2030-01-01T00:00:00Z&ttl=1m", "", 400, "cannot be used with")
	d.expect("POST /v1/txn", `{"then":[{"op":"put","key":"k","value":"","ttl":"1m","expires_at":"2030-01-01T00:00:00Z"}]}`, 400, "cannot be used with")
}

package httpapi

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/httpapi/internal/media"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// The calls on pools become these commands, with the identity of the request.
func TestPoolRequestsMapToStoreCommands(t *testing.T) {
	node := newRecordingNode(nil)
	d := openDoor(t, node.soloNode, Config{})
	for _, row := range []struct {
		method, path, body string
		want               *trivetpb.Command
	}{
		{"PUT", "/v1/pools/b", "", &trivetpb.Command{Command: &trivetpb.Command_PoolPut{PoolPut: &trivetpb.PoolPut{
			Name: []byte("b")}}}},
		{"PUT", "/v1/pools/A.b_c-9", `{"partitions":4096,"ttl":"24h","moves":1,"settle":"0s","handover":"10m"}`,
			&trivetpb.Command{Command: &trivetpb.Command_PoolPut{PoolPut: &trivetpb.PoolPut{
				Name: []byte("A.b_c-9"), Partitions: 4096, TtlMs: 86_400_000, Moves: 1, SettleMs: proto.Uint64(0), HandoverMs: 600_000}}}},
		{"DELETE", "/v1/pools/b?force=true", "",
			&trivetpb.Command{Command: &trivetpb.Command_PoolDelete{PoolDelete: &trivetpb.PoolDelete{Name: []byte("b"), Force: true}}}},
		{"PUT", "/v1/pools/b/instances/[::1]:8080", `{"address":"[::1]:8080"}`,
			&trivetpb.Command{Command: &trivetpb.Command_PoolJoin{PoolJoin: &trivetpb.PoolJoin{
				Pool: []byte("b"), Id: []byte("[::1]:8080"), Address: []byte("[::1]:8080"), Weight: 1}}}},
		{"PUT", "/v1/pools/b/instances/host%3A80", `{"address":"h:1","weight":256,"zone":"a","token":9,"replace":true}`,
			&trivetpb.Command{Command: &trivetpb.Command_PoolJoin{PoolJoin: &trivetpb.PoolJoin{
				Pool: []byte("b"), Id: []byte("host:80"), Address: []byte("h:1"), Weight: 256, Zone: []byte("a"), Token: 9, Replace: true}}}},
		{"DELETE", "/v1/pools/b/instances/b-1?token=17", "",
			&trivetpb.Command{Command: &trivetpb.Command_PoolLeave{PoolLeave: &trivetpb.PoolLeave{Pool: []byte("b"), Id: []byte("b-1"), Token: 17}}}},
		{"POST", "/v1/pools/b/instances/b-1/drain", "",
			&trivetpb.Command{Command: &trivetpb.Command_PoolDrain{PoolDrain: &trivetpb.PoolDrain{Pool: []byte("b"), Id: []byte("b-1")}}}},
		{"POST", "/v1/pools/b/release", `{"partitions":[{"partition":0,"token":4711},{"token":4712,"partition":4095}]}`,
			&trivetpb.Command{Command: &trivetpb.Command_PoolRelease{PoolRelease: &trivetpb.PoolRelease{
				Pool: []byte("b"), Partitions: []uint32{0, 4095}, Tokens: []uint64{4711, 4712}}}}},
		{"PUT", "/v1/pools/b/followers/haproxy-1", `{"revision":7,"ttl":"5s"}`,
			&trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{
				If: []*trivetpb.Compare{{Key: []byte("pools/b/settings"), Target: trivetpb.Compare_VERSION, Relation: trivetpb.Compare_NOT_EQUAL}},
				Then: []*trivetpb.Op{{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{
					Key: []byte("pools/b/followers/haproxy-1"), Value: []byte(`{"revision":7}`), TtlMs: 5000}}}},
			}}}}}},
		{"DELETE", "/v1/pools/b/followers/haproxy-1", "",
			&trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Key: []byte("pools/b/followers/haproxy-1")}}}}}},
	} {
		r := d.do(row.method, row.path, row.body)
		taken := node.taken()
		require.Len(t, taken, 1, "%s %s: %s", row.method, row.path, r.body)
		require.Equal(t, row.want.String(), taken[0].String())

		d.do(row.method, row.path, row.body, "Trivet-Session: 5;seq=3;ack=2")
		row.want.Session, row.want.Seq, row.want.Ack = 5, 3, 2
		require.Equal(t, row.want.String(), node.taken()[0].String())
		d.do(row.method, row.path, row.body, "Idempotency-Key: k")
		c := node.taken()[0]
		require.Equal(t, "k", string(c.IdempotencyKey))
		require.Len(t, c.Fingerprint, store.FingerprintBytes)

		p := d.do(row.method, row.path, row.body, "Trivet-Guard: l=7").requireProblem(t, trivetpb.Code_BAD_REQUEST)
		require.Contains(t, p.Detail, "Trivet-Guard")
		require.Empty(t, node.taken())
	}
}

func TestInvalidPoolRequestsAreRejected(t *testing.T) {
	node := newRecordingNode(nil)
	d := openDoor(t, node.soloNode, Config{})
	const in = "/v1/pools/b/instances/b-1"
	for _, row := range []struct{ method, path, body, says string }{
		{"PUT", "/v1/pools/" + strings.Repeat("x", 65), "", "the name of the pool has 65 characters; it must have 1 to 64"},
		{"PUT", "/v1/pools/.b", "", `the name of the pool ".b" begins with a dot`},
		{"PUT", "/v1/pools/a%2Fb", "", `the name of the pool "a/b" may have letters, digits and ._- only`},
		{"GET", "/v1/pools/a:b", "", "the name of the pool"},
		{"PUT", "/v1/pools/b", `{"partitions":0}`, "partitions: must be 1 or more"},
		{"PUT", "/v1/pools/b", `{"partitions":4097}`, "partitions is 4097"},
		{"PUT", "/v1/pools/b", `{"moves":0}`, "moves: must be 1 or more"},
		{"PUT", "/v1/pools/b", `{"moves":5000000000}`, "moves: must be an integer"},
		{"PUT", "/v1/pools/b", `{"ttl":"0s"}`, "ttl: must be from 1s to 3650d"},
		{"PUT", "/v1/pools/b", `{"settle":"61s"}`, "settle: must be from 0s to 1m"},
		{"PUT", "/v1/pools/b", `{"handover":"0s"}`, "handover: must be from 1s to 10m"},
		{"PUT", "/v1/pools/b", `{"partition":4}`, `unknown field "partition"`},
		{"DELETE", "/v1/pools/b?force=yes", "", "parameter force must be true or false"},
		{"DELETE", "/v1/pools/b", "{}", "takes no body"},
		{"PUT", "/v1/pools/b/instances/" + strings.Repeat("x", 129), `{"address":"h:1"}`, "the id of the instance has 129 characters"},
		{"PUT", "/v1/pools/b/instances/a%20b", `{"address":"h:1"}`, "the id of the instance"},
		{"PUT", in, ``, "field address is missing"},
		{"PUT", in, `{"address":""}`, "the instance's address must be HOST:PORT"},
		{"PUT", in, `{"address":":80"}`, "the instance's address must be HOST:PORT"},
		{"PUT", in, `{"address":"h"}`, "the instance's address must be HOST:PORT"},
		{"PUT", in, `{"address":"h:0"}`, "the instance's address must be HOST:PORT"},
		{"PUT", in, `{"address":"h:http"}`, "the instance's address must be HOST:PORT"},
		{"PUT", in, `{"address":"h:65536"}`, "the instance's address must be HOST:PORT"},
		{"PUT", in, `{"address":"http://h:80"}`, "the instance's address must be HOST:PORT"},
		{"PUT", in, `{"address":"h/x:80"}`, "the instance's address must be HOST:PORT"},
		{"PUT", in, `{"address":"h;y:80"}`, "the instance's address must be HOST:PORT"},
		{"PUT", in, `{"address":"` + strings.Repeat("x", 253) + `:80"}`, "the instance's address must be HOST:PORT"},
		{"PUT", in, `{"address":"0.0.0.0:80"}`, `address: "0.0.0.0:80" is a listen address`},
		{"PUT", in, `{"address":"[::]:80"}`, `address: "[::]:80" is a listen address`},
		{"PUT", in, `{"address":"h:1","weight":0}`, "the weight is 0; it must be 1 to 256"},
		{"PUT", in, `{"address":"h:1","weight":1000000000}`, "the weight is 1000000000; it must be 1 to 256"},
		{"PUT", in, `{"address":"h:1","zone":"a b"}`, "the zone must be at most 64 letters"},
		{"PUT", in, `{"address":"h:1","token":0}`, "token: must be a positive token"},
		{"PUT", in, `{"address":"h:1","replace":1}`, "replace: expected true or false"},
		{"PUT", in, `{"address":"h:1","id":"x"}`, `unknown field "id"`},
		{"DELETE", in + "?token=0", "", "parameter token must be"},
		{"POST", in + "/drain?wait=-1s", "", "parameter wait must be from 0s to 1h"},
		{"POST", in + "/drain?wait=5", "", "parameter wait is not a duration"},
		{"POST", in + "/drain", `{"wait":"1s"}`, "takes no body"},
		{"POST", "/v1/pools/b/release", ``, "field partitions is missing"},
		{"POST", "/v1/pools/b/release", `{"partitions":[{"partition":1}]}`, "partitions[0]: field token is missing"},
		{"POST", "/v1/pools/b/release", `{"partitions":[{"partition":4096,"token":1}]}`, "partitions[0].partition: must be an integer from 0 to 4095"},
		{"POST", "/v1/pools/b/release", `{"partitions":[` + strings.Repeat(`{"partition":1,"token":1},`, 4096) + `{}]}`, "has more than 4096"},
		{"PUT", "/v1/pools/b/followers/f", `{"ttl":"5s"}`, "field revision is missing"},
		{"PUT", "/v1/pools/b/followers/f", `{"revision":-1}`, "revision: must be an integer"},
		{"PUT", "/v1/pools/b/followers/f", `{"revision":1,"ttl":"0s"}`, "ttl: must be from 1s"},
		{"GET", "/v1/pools/b/owner", "", "either parameter key or partition"},
		{"GET", "/v1/pools/b/owner?key=a&partition=1", "", "either parameter key or partition"},
		{"GET", "/v1/pools/b/owner?partition=4096", "", "parameter partition must be"},
	} {
		p := d.do(row.method, row.path, row.body).requireProblem(t, trivetpb.Code_BAD_REQUEST)
		require.Contains(t, p.Detail, row.says, "%s %s %s", row.method, row.path, row.body)
		require.Equal(t, "not_applied", p.Outcome)
		require.Empty(t, node.taken())
	}
	require.Contains(t, d.do("POST", "/v1/pools/b/release", `{"partitions":[]}`).body, `{"released":0,`)
	require.Empty(t, node.taken())
	for _, path := range []string{"/v1/pools/", "/v1/pools/b/", "/v1/pools/b/instances", "/v1/pools/b/instances/x/y", "/v1/pools/b/instances//drain"} {
		d.do("GET", path, "").requireProblem(t, trivetpb.Code_NOT_FOUND)
	}
	for _, path := range []string{"/v1/pools/b", in, "/v1/pools/b/targets", "/v1/pools/b/owner?key=a"} {
		p := d.do("GET", path, "").requireProblem(t, trivetpb.Code_POOL_NOT_FOUND)
		require.Contains(t, p.Detail, `there is no pool "b"`)
	}
}

// A partition guard is accepted as a header, in JSON and in protobuf.
func TestPartitionGuardsAreParsedInEveryFormat(t *testing.T) {
	node := newRecordingNode(nil)
	d := openDoor(t, node.soloNode, Config{})
	own := &trivetpb.Guard{Pool: []byte("b"), Partition: 17, Token: 4711}
	other := &trivetpb.Guard{Pool: []byte("b"), Partition: 3, Token: 8}
	lock := &trivetpb.Guard{Lock: []byte("l"), Token: 7}
	const op = `{"op":"put","key":"k","value":"v"`
	proto, err := (&trivetpb.BatchRequest{Ops: []*trivetpb.BatchOp{{Op: putOp("k", "v"), Guards: []*trivetpb.Guard{own, lock, other}}}}).MarshalVT()
	require.NoError(t, err)
	for _, row := range []struct {
		method, path, body string
		headers            []string
	}{
		{"PUT", "/v1/kv/k", "v", []string{"Trivet-Owner: b/17=4711, b/3=8", "Trivet-Guard: l=7"}},
		{"PUT", "/v1/kv/k", "v", []string{"Trivet-Owner: b/3=8", "Trivet-Owner: b/17=4711", "Trivet-Guard: l=7"}},
		{"POST", "/v1/txn", `{"then":[` + op + `}],"guard":[{"pool":"b","partition":17,"token":4711},{"lock":"l","token":7},{"token":8,"partition":3,"pool":"b"}]}`, nil},
		{"POST", "/v1/txn", `{"then":[` + op + `}],"guard":[{"pool":"b","partition":17,"token":4711}]}`, []string{"Trivet-Owner: b/3=8", "Trivet-Guard: l=7"}},
		{"POST", "/v1/batch", `{"ops":[` + op + `,"guard":[{"pool":"b","partition":17,"token":4711},{"lock":"l","token":7}]}]}`, []string{"Trivet-Owner: b/3=8"}},
		{"POST", "/v1/batch", string(proto), []string{"Content-Type: " + media.Protobuf}},
	} {
		r := d.do(row.method, row.path, row.body, row.headers...)
		require.Less(t, r.status, 300, r.body)
		require.Equal(t, []string{lock.String(), other.String(), own.String()}, guardsOf(node.taken()[0]), "%v", row)
	}

	for _, row := range []struct{ header, says string }{
		{"", "list of <pool>/<partition>=<token>"},
		{"b/17", "list of <pool>/<partition>=<token>"},
		{"b=17", "list of <pool>/<partition>=<token>"},
		{"b/17=", "the token of partition 17"},
		{"b/17=x", "the token of partition 17"},
		{"b/17=0", `a guard on partition 17 of pool "b" has token 0`},
		{"b/4096=1", "must be a whole number from 0 to 4095"},
		{"b/-1=1", "must be a whole number from 0 to 4095"},
		{"/1=1", "the name of the pool has 0 characters"},
		{"a b/1=1", "the name of the pool"},
		{"b/1=1,", "list of <pool>/<partition>=<token>"},
		{"b/1=1,b/1=2", `two guards name partition 1 of pool "b"`},
		{strings.TrimSuffix(strings.Repeat("b/1=1,", 17), ","), "more than 16 guards"},
	} {
		p := d.do("PUT", "/v1/kv/k", "v", "Trivet-Owner: "+row.header).requireProblem(t, trivetpb.Code_BAD_REQUEST)
		require.Contains(t, p.Detail, row.says, row.header)
	}
	for guard, says := range map[string]string{
		`{"pool":"b","token":1}`:                          "field partition is missing",
		`{"partition":1,"token":1}`:                       "field pool is missing",
		`{"pool":"b","partition":1}`:                      "field token is missing",
		`{"pool":"b","partition":1,"token":1,"lock":"l"}`: "a guard names a lock, or a pool and a partition, not both",
		`{"partition":1,"token":1,"lock64":"bA=="}`:       "a guard names a lock, or a pool and a partition, not both",
		`{"pool":"","partition":1,"token":1}`:             "the name of the pool has 0 characters",
		`{"pool":"b","partition":4096,"token":1}`:         "partition: must be an integer from 0 to 4095",
	} {
		p := d.do("POST", "/v1/txn", `{"guard":[`+guard+`]}`).requireProblem(t, trivetpb.Code_BAD_REQUEST)
		require.Contains(t, p.Detail, says, guard)
	}
	for says, guard := range map[string]*trivetpb.Guard{
		"a guard names a lock or a pool, not both":  {Lock: []byte("l"), Pool: []byte("b"), Token: 1},
		"a partition guard must also name the pool": {Lock: []byte("l"), Partition: 1, Token: 1},
		"a guard has partition 4096":                {Pool: []byte("b"), Partition: 4096, Token: 1},
		"the name of the pool":                      {Pool: []byte("b/"), Partition: 1, Token: 1},
	} {
		body, err := (&trivetpb.BatchRequest{Ops: []*trivetpb.BatchOp{{Op: putOp("k", "v"), Guards: []*trivetpb.Guard{guard}}}}).MarshalVT()
		require.NoError(t, err)
		p := d.do("POST", "/v1/batch", string(body), "Content-Type: "+media.Protobuf).requireProblem(t, trivetpb.Code_BAD_REQUEST)
		require.Contains(t, p.Detail, says)
	}
	require.Empty(t, node.taken())
	p := d.do("POST", "/v1/sessions", "", "Trivet-Owner: b/1=1").requireProblem(t, trivetpb.Code_BAD_REQUEST)
	require.Contains(t, p.Detail, "Trivet-Owner")
}

func guardsOf(c *trivetpb.Command) (guards []string) {
	for _, g := range c.Guards {
		guards = append(guards, g.String())
	}
	return guards
}

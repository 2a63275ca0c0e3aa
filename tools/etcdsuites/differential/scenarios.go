package differential

import (
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

// all is the range of all keys.
var all = &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}

func put(key, value string) step {
	return one("KV/Put", &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
}

func create(stream int, r *pb.WatchCreateRequest) step {
	return watch{stream: stream, request: &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}}
}

func puts(n int) (ops []*pb.RequestOp) {
	for i := range n {
		ops = append(ops, putOf(fmt.Sprint("k", i), ""))
	}
	return ops
}

// scenarios are sequences that chance would hardly draw: limits, what takes time, and what
// is asked seldom. Every answer must be equal.
var scenarios = map[string][]step{
	"a member has its own writes": {
		ownWrites{}, // all other steps wait until a member has caught up
	},
	"limits of a txn": {
		one("KV/Txn", &pb.TxnRequest{Success: puts(128)}),
		one("KV/Txn", &pb.TxnRequest{Success: puts(129)}),
		one("KV/Txn", &pb.TxnRequest{Failure: puts(129)}),
		one("KV/Txn", &pb.TxnRequest{Success: append(puts(120)[10:], txnOf(&pb.TxnRequest{Success: puts(10)}))}),
		one("KV/Txn", &pb.TxnRequest{Success: append(puts(120)[10:], txnOf(&pb.TxnRequest{Failure: puts(18)}))}),
		one("KV/Range", all),
	},
	"sizes": {
		put("k", strings.Repeat("v", 1<<20)),
		put("k", strings.Repeat("v", 3<<20)),
		one("KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{putOf("a", strings.Repeat("v", 700<<10)), putOf("b", strings.Repeat("v", 700<<10))}}),
		one("KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{putOf("a", strings.Repeat("v", 900<<10)), putOf("b", strings.Repeat("v", 900<<10))}}),
		put("c", strings.Repeat("w", 1000<<10)),
		put("d", strings.Repeat("x", 1000<<10)),
		put("e", strings.Repeat("y", 1000<<10)),
		one("KV/Range", all), // more than gRPC's 4 MiB
		one("KV/RangeStream", all),
		create(0, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: 1, PrevKv: true}),
		create(0, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: 1, Fragment: true}),
		events{},
	},
	"a lease ends": {
		create(0, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true}),
		one("Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 5, TTL: 5}), // time enough for the puts, on a busy machine too
		one("KV/Put", &pb.PutRequest{Key: []byte("a"), Lease: 5}),
		one("KV/Put", &pb.PutRequest{Key: []byte("b"), Lease: 5}),
		put("c", ""),
		gone{"a"},
		one("KV/Range", all),
		events{},
		one("Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: 5, Keys: true}),
		call{method: "Lease/LeaseKeepAlive", requests: messages(&pb.LeaseKeepAliveRequest{ID: 5})},
		one("Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: 5}),
	},
	"leases with unusual ids and times": {
		one("Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: -1, TTL: 100}),
		one("Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: -1 << 63, TTL: 100}),
		one("Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 1<<63 - 1, TTL: 100}),
		one("Lease/LeaseLeases", &pb.LeaseLeasesRequest{}),
		one("KV/Put", &pb.PutRequest{Key: []byte("a"), Lease: -1}),
		one("KV/Range", all),
		one("Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: -1}),
		one("KV/Range", all),
		one("Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 7}),
		one("Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 8, TTL: -5}),
		one("Lease/LeaseRevoke", &pb.LeaseRevokeRequest{}),
		one("Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{}),
		call{method: "Lease/LeaseKeepAlive", requests: messages(&pb.LeaseKeepAliveRequest{})},
	},
	"a watch from the compacted revision": {
		put("a", "1"), // 2
		put("a", "2"),
		put("b", "1"), // 4
		put("b", "2"),
		one("KV/Compact", &pb.CompactionRequest{Revision: 3, Physical: true}),
		create(0, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: 2}),
		create(0, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: 3, PrevKv: true}),
		events{},
		one("KV/Compact", &pb.CompactionRequest{Revision: 4, Physical: true}),
		create(1, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: 3}),
		create(1, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: 4, PrevKv: true}),
		events{},
	},
	"a watch from a compacted delete": {
		put("a", "1"), one("KV/DeleteRange", &pb.DeleteRangeRequest{Key: []byte("a")}), put("b", "1"), // 4
		one("KV/Compact", &pb.CompactionRequest{Revision: 3}),
		create(0, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: 3}), events{},
	},
	"locks": {
		one("Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 5, TTL: 100}),
		one("Lock/Lock", &v3lockpb.LockRequest{Name: []byte("l"), Lease: 5}),
		one("KV/Range", all),
		one("Lock/Unlock", &v3lockpb.UnlockRequest{Key: []byte("l/5")}),
		one("Lock/Unlock", &v3lockpb.UnlockRequest{Key: []byte("l/5")}),
		one("KV/Range", all),
		one("Lock/Lock", &v3lockpb.LockRequest{Name: []byte("l"), Lease: 6}), // there is no such lease
		one("Lock/Lock", &v3lockpb.LockRequest{Lease: 5}),
		post{path: "/v3/lock/lock", body: &v3lockpb.LockRequest{Name: []byte("m"), Lease: 5}},
		post{path: "/v3/lock/unlock", body: &v3lockpb.UnlockRequest{Key: []byte("m/5")}},
		one("KV/Range", all),
	},
	"elections": {
		one("Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 5, TTL: 100}),
		one("Election/Leader", &v3electionpb.LeaderRequest{Name: []byte("e")}),
		one("Election/Campaign", &v3electionpb.CampaignRequest{Name: []byte("e"), Lease: 5, Value: []byte("1")}),
		one("Election/Leader", &v3electionpb.LeaderRequest{Name: []byte("e")}),
		one("Election/Campaign", &v3electionpb.CampaignRequest{Name: []byte("e"), Lease: 5, Value: []byte("2")}),
		one("Election/Proclaim", &v3electionpb.ProclaimRequest{Leader: &v3electionpb.LeaderKey{Name: []byte("e"), Key: []byte("e/5"), Rev: 2, Lease: 5}, Value: []byte("3")}),
		one("Election/Proclaim", &v3electionpb.ProclaimRequest{Leader: &v3electionpb.LeaderKey{Name: []byte("e"), Key: []byte("e/5"), Rev: 1, Lease: 5}, Value: []byte("4")}),
		one("Election/Leader", &v3electionpb.LeaderRequest{Name: []byte("e")}),
		one("Election/Resign", &v3electionpb.ResignRequest{Leader: &v3electionpb.LeaderKey{Name: []byte("e"), Key: []byte("e/5"), Rev: 2, Lease: 5}}),
		one("Election/Leader", &v3electionpb.LeaderRequest{Name: []byte("e")}),
		one("Election/Proclaim", &v3electionpb.ProclaimRequest{}),
		one("Election/Resign", &v3electionpb.ResignRequest{}),
		one("KV/Range", all),
	},
	"the cluster": {
		one("Cluster/MemberList", &pb.MemberListRequest{}),
		one("Cluster/MemberList", &pb.MemberListRequest{Linearizable: true}),
		post{path: "/v3/cluster/member/list", json: "{}"},
		one("Maintenance/Alarm", &pb.AlarmRequest{}),
		one("Maintenance/Alarm", &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE}),
		one("Maintenance/Defragment", &pb.DefragmentRequest{}),
		call{method: "Maintenance/MoveLeader", requests: messages(&pb.MoveLeaderRequest{TargetID: 1}), member: leader},
		one("Auth/AuthStatus", &pb.AuthStatusRequest{}),
		one("Auth/Authenticate", &pb.AuthenticateRequest{Name: "root", Password: "x"}),
	},
	"metadata": {
		call{method: "KV/Range", requests: messages(all), metadata: []string{"hasleader", "true"}},
		call{method: "KV/Range", requests: messages(all), metadata: []string{"token", "none"}},
		call{method: "KV/Range", requests: messages(all), metadata: []string{"authorization", "none"}},
		call{method: "KV/Range", requests: messages(all), metadata: []string{"client-api-version", "9.9"}},
	},
	"plain HTTP": {
		post{verb: "GET", path: "/health"},
		post{verb: "GET", path: "/livez"},
		post{verb: "GET", path: "/readyz"},
		post{verb: "GET", path: "/"},
		post{verb: "GET", path: "/v3"},
		post{verb: "OPTIONS", path: "/v3/kv/range"},
		post{path: "/health"},
		post{path: "/v3/kv/put", json: `{"key":"YQ==","value":"MQ=="}`},
		post{path: "/v3/kv/put", json: `{"key":"YQ==","value":"Mg=="}`},
		streamed{path: "/v3/watch", json: `{"create_request":{"key":"YQ==","start_revision":"REVISION","prev_kv":true}}`, events: 2},
		streamed{path: "/v3/lease/keepalive", json: `{"ID":"5"}`},
	},
}

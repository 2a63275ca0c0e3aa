package differential

import (
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/proto"
)

// A Difference is an intentional deviation from etcd's behavior.
type Difference struct {
	// Etcd and Trivet describe each system's behavior, and form a table row in
	// docs/reference/etcd-compatibility.md. Why gives the reason, for maintainers.
	Etcd, Trivet, Why string

	// shown is a sequence whose last step alone is answered differently, by Trivet with an
	// answer that has the text says. It is nil where no few requests can show the difference.
	shown []step
	says  string
	// covers reports whether this difference explains the answers to a random step. It is nil
	// if none is drawn that could show it.
	covers func(s step, etcd, trivet string) bool
}

// Differences lists every deviation that the tests accept.
var Differences = slices.Concat(limitDifferences, keyDifferences, watchDifferences, operationDifferences)

var limitDifferences = []Difference{
	{
		Etcd:   "A key can be as long as a request",
		Trivet: "Keys are limited to 4,096 bytes",
		Why:    "All input is bounded",
		shown:  []step{one("KV/Put", &pb.PutRequest{Key: []byte(strings.Repeat("k", 4097))})}, says: "4096",
	},
	{
		Etcd:   "Requests are limited to 1.5 MiB (`--max-request-bytes`)",
		Trivet: "The limit is the same. `--max-value` also applies, but only if set explicitly",
		Why:    "Both APIs write the same keys",
	},
	{
		Etcd:   "A request can delete any number of keys",
		Trivet: "It can delete 100,000",
		Why:    "A delete blocks other requests",
	},
	{
		Etcd:   "Ranges in a transaction, and deletes with `prev_kv`, can return any amount of data",
		Trivet: "They can return 8 MiB per request. Delete in parts, or without `prev_kv`",
		Why:    "Members retain write responses for retries",
		shown:  append(bigValues(9), one("KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: all}}, putOf("a", "1")}})),
		says:   "8",
	},
	{
		Etcd:   "Transaction nesting is limited only by the operation count",
		Trivet: "It is limited to 16 levels",
		Why:    "All input is bounded",
		shown:  []step{one("KV/Txn", nested(17))}, says: "deep",
	},
	{
		Etcd:   "The maximum TTL is 285 years",
		Trivet: "It is ten years",
		Why:    "All input is bounded",
		shown:  []step{one("Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 1, TTL: 9_000_000_000})}, says: "too large lease TTL",
	},
	{
		Etcd:   "The quota covers the database file, including history and free pages, and its alarm must be cleared manually",
		Trivet: "It covers live data, and only writes that would exceed it fail. `NOSPACE` is rarely raised, so alert on [`TrivetQuota`](../metrics.md#alerts)",
		Why:    "There is no database file",
	},
}

var keyDifferences = []Difference{
	{
		Etcd:   "History is retained until it is compacted",
		Trivet: "It is also compacted by `--history-bytes`. If you set `--history` or `--history-revisions`, both of those apply too",
		Why:    "Memory use is bounded",
	},
	{
		Etcd:   "No keys are reserved",
		Trivet: "`pools/NAME/` is reserved while that pool exists",
		Why:    "Pools publish their state as keys",
	},
	{
		Etcd:   "A transaction can put and delete the same key if the delete is open-ended or in a later nested transaction",
		Trivet: "This is rejected as a duplicate key",
		Why:    "etcd rejects every other form of this overlap",
		shown: []step{one("KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{
			txnOf(&pb.TxnRequest{Success: []*pb.RequestOp{putOf("a", "1")}}), txnOf(&pb.TxnRequest{Success: []*pb.RequestOp{deleteOf("a", "")}}),
		}})},
		says: duplicateKey,
		covers: func(s step, etcd, trivet string) bool {
			return strings.Contains(trivet, duplicateKey) && !strings.Contains(etcd, duplicateKey)
		},
	},
	{
		Etcd:   "In a transaction, a range with a negative revision fails as compacted, except for -1 before the first compaction",
		Trivet: "It reads the latest revision",
		Why:    "This matches etcd's API reference and its behavior outside transactions",
		shown: []step{put("a", "newest"), one("KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("a"), Revision: -1}}},
		}})},
		says: "newest",
	},
	{
		Etcd:   "The leader announces each commit immediately",
		Trivet: "A follower learns of it with the next write, or asks after 5 ms. Until then, its serializable reads miss the write",
		Why:    "Consecutive writes need no separate commit messages",
	},
	{
		Etcd:   "Lease IDs are ordered as signed numbers in comparisons",
		Trivet: "For `<` and `>`, a key's negative lease ID is greater than any operand. Equality works as in etcd",
		Why:    "IDs are stored unsigned",
	},
	{
		Etcd:   "Repeating `Lock`, or `Campaign` with the same value, writes nothing",
		Trivet: "It rewrites the caller's key, which keeps its place in the queue",
		Why:    "The cleanup of an abandoned call must not release a lock that its retry acquired",
		shown: []step{
			one("Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 5, TTL: 100}),
			one("Lock/Lock", &v3lockpb.LockRequest{Name: []byte("l"), Lease: 5}), one("Lock/Lock", &v3lockpb.LockRequest{Name: []byte("l"), Lease: 5}),
		},
		says: "l/5",
	},
	{
		Etcd:   "A leader change resets every TTL",
		Trivet: "TTLs are not reset",
		Why:    "Leases expire by the replicated clock",
	},
}

var watchDifferences = []Difference{
	{
		Etcd:   "`progress_notify` reports every 10 minutes",
		Trivet: "It reports every 5 seconds",
		Why:    "Kubernetes configures this interval",
	},
	{
		Etcd:   "Only watches with `progress_notify` get unrequested progress notifications",
		Trivet: "A watch whose last event is compacted gets one, without events, when its member shuts down or loads a snapshot",
		Why:    "It could not resume otherwise",
	},
	{
		Etcd:   "A progress request gets a response if all watches on the stream are up to date",
		Trivet: "It is ignored for a second after a watch is canceled with a reason, such as a revoked token. Retry it",
		Why:    "etcd's Go client panics if the response closely follows the cancellation",
	},
	{
		Etcd:   "Responses are queued for a slow watcher",
		Trivet: "Only its position is kept, so it may fail as compacted sooner. While its stream is full, requests on it wait, including create and cancel",
		Why:    "Unread watches must not exhaust memory",
	},
	{
		Etcd:   "The JSON gateway also streams over WebSocket",
		Trivet: "Use a streaming `POST /v3/watch`",
		Why:    "The port does not serve browsers",
	},
	{
		Etcd:   "A response with past events has the current revision in its header",
		Trivet: "It has the revision of its last event",
		Why:    "A client that resumes from it misses nothing",
	},
	{
		Etcd:   "A watch from the compaction revision includes all events of that revision",
		Trivet: "It does too, with deletes last. If the deleted keys exceed 16 KiB, it fails as compacted at the next revision",
		Why:    "Compaction frees deleted keys",
	},
}

var operationDifferences = []Difference{
	{
		Etcd:   "`Status` reports the server's version",
		Trivet: "It always reports 3.6.0",
		Why:    "Clients enable features by version",
		shown:  []step{one("Maintenance/Status", &pb.StatusRequest{})}, says: "version:3.6.0",
	},
	{
		Etcd:   "`/health`, `/livez` and `/readyz` support `serializable=true`, `exclude` and per-check paths",
		Trivet: "They do too, but a full store is healthy, a replica is ready, and a member without state is live",
		Why:    "The first two serve reads, and a restart would not help the third",
	},
	{
		Etcd:   "The API adds and removes members",
		Trivet: "Use `trivet serve --join` and `trivet cluster`",
		Why:    "A new member starts first and then joins automatically",
		shown:  []step{one("Cluster/MemberRemove", &pb.MemberRemoveRequest{ID: 1})}, says: "trivet cluster remove",
	},
	{
		Etcd:   "Responses to gzip requests are compressed",
		Trivet: "Streams and responses over 32 KiB are not",
		Why:    "The memory of compressed responses cannot be tracked",
	},
	{
		Etcd:   "Idle connections stay open",
		Trivet: "They are closed after two minutes, and clients reconnect automatically",
		Why:    "They must not exhaust file descriptors",
	},
	{
		Etcd:   "Access control has users and roles",
		Trivet: "Use [API tokens](../security.md#tokens)",
		Why:    "The permission models differ",
		shown:  []step{one("Auth/UserList", &pb.AuthUserListRequest{})}, says: "trivet token",
	},
	{
		Etcd:   "`snapshot save`, `Hash` and `HashKV` are available",
		Trivet: "Use `trivet snapshot save`, and `trivet status` to compare members",
		Why:    "These calls depend on etcd's file format",
		shown:  []step{one("Maintenance/HashKV", &pb.HashKVRequest{})}, says: "trivet status",
	},
}

const duplicateKey = "duplicate key given in txn request"

// one is a call with one request, to the first member.
func one(method string, r proto.Message) step {
	return call{method: method, requests: []proto.Message{r}}
}

// bigValues are puts of about 1 MB each.
func bigValues(n int) (steps []step) {
	for i := range n {
		steps = append(steps, put(fmt.Sprint("big", i), strings.Repeat("v", 1_000_000)))
	}
	return steps
}

func putOf(key, value string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}}
}

func deleteOf(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
}

func txnOf(r *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}

// nested returns a txn with others in each other, so many in all.
func nested(depth int) *pb.TxnRequest {
	if depth == 1 {
		return &pb.TxnRequest{Success: []*pb.RequestOp{putOf("a", "1")}}
	}
	return &pb.TxnRequest{Success: []*pb.RequestOp{txnOf(nested(depth - 1))}}
}

package differential

import (
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// A Difference is something that Trivet does otherwise than etcd on purpose.
type Difference struct {
	// Etcd and Trivet are what each of them does, and Why is the reason, in words for the
	// documentation: docs/etcd.md has a row for each.
	Etcd, Trivet, Why string

	// shown is a sequence whose last step alone is answered differently, by Trivet with an
	// answer that has the text says. It is nil where no few requests can show the difference.
	shown []step
	says  string
	// covers reports whether this difference explains the answers to a random step. It is nil
	// if none is drawn that could show it.
	covers func(s step, etcd, trivet string) bool
}

// Differences is everything in which the tests accept another answer than etcd's.
var Differences = slices.Concat(limitDifferences, keyDifferences, watchDifferences, operationDifferences)

var limitDifferences = []Difference{
	{
		Etcd: "a key may be as long as a request", Trivet: "at most 4,096 bytes", Why: "all that comes from outside has a limit",
		shown: []step{one("KV/Put", &pb.PutRequest{Key: []byte(strings.Repeat("k", 4097))})}, says: "4096",
	},
	{
		Etcd: "a request has up to 1.5 MiB (`--max-request-bytes`)", Trivet: "the same; `--max-value` limits values here only if it is set, not by its default",
		Why: "both APIs write the same keys",
	},
	{
		Etcd: "any number of keys is deleted at once", Trivet: "at most 100,000", Why: "they are deleted in one go, and everything else waits",
	},
	{
		Etcd: "the ranges in a txn, and a delete with `prev_kv`, may return anything", Trivet: "at most 8 MiB in one request: delete in parts, or without `prev_kv`",
		Why:   "members remember the answers to writes, in case one is sent again",
		shown: append(bigValues(9), one("KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: all}}, putOf("a", "1")}})),
		says:  "8",
	},
	{
		Etcd: "txns may be in each other as deep as their operations allow", Trivet: "at most 16 deep", Why: "all that comes from outside has a limit",
		shown: []step{one("KV/Txn", nested(17))}, says: "deep",
	},
	{
		Etcd: "a ttl of up to 285 years", Trivet: "ten years", Why: "all that comes from outside has a limit",
		shown: []step{one("Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 1, TTL: 9_000_000_000})}, says: "too large lease TTL",
	},
	{
		Etcd:   "the quota is for the file, with history and gaps, and a full one has to be cleared by hand",
		Trivet: "it is for live keys and values. A write that would exceed it is refused, and others go on, so `NOSPACE` is seldom raised: alert on [`TrivetQuota`](metrics.md#alerts)",
		Why:    "there is no such file",
	},
}

var keyDifferences = []Difference{
	{
		Etcd: "history is kept until somebody compacts it", Trivet: "it is also compacted by itself: after 5 minutes (`--history`), 100,000 revisions or 512 MiB",
		Why: "so memory is bounded",
	},
	{
		Etcd: "keys may have any name", Trivet: "those below `pools/NAME/` belong to the pool of that name, if there is one", Why: "the state of a pool is in keys",
	},
	{
		Etcd: "in a txn, a key may be written and deleted if the delete is of all keys from one on, or in a later inner txn", Trivet: "refused as a duplicate key",
		Why: "etcd means to refuse it too, and does in all other forms",
		shown: []step{one("KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{
			txnOf(&pb.TxnRequest{Success: []*pb.RequestOp{putOf("a", "1")}}), txnOf(&pb.TxnRequest{Success: []*pb.RequestOp{deleteOf("a", "")}}),
		}})},
		says: duplicateKey,
		covers: func(s step, etcd, trivet string) bool {
			return strings.Contains(trivet, duplicateKey) && !strings.Contains(etcd, duplicateKey)
		},
	},
	{
		Etcd: "a range in a txn with a negative revision is refused as compacted, except for -1 before the first compaction", Trivet: "it reads the newest revision",
		Why: "etcd's API reference says so, and etcd does so outside of txns",
		shown: []step{put("a", "newest"), one("KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("a"), Revision: -1}}},
		}})},
		says: "newest",
	},
	{
		Etcd: "the leader tells its followers of each commit at once", Trivet: "a follower hears of it with the next write, or asks the leader if none comes for 5 ms; until then a serializable read there misses the write",
		Why: "writes that follow each other closely then need no message for their commit",
	},
	{
		Etcd: "a change of leader starts every ttl again", Trivet: "it does not",
		Why: "leases end by [the replicated clock](design/time.md), which all members have",
	},
}

var watchDifferences = []Difference{
	{
		Etcd: "a watch with `progress_notify` hears every 10 minutes how far it is", Trivet: "every 5 seconds", Why: "that is what Kubernetes sets",
	},
	{
		Etcd: "a watch gets each change as it comes", Trivet: "an event of a busy watch may wait: up to 16 ms if many watches of the member are busy, and up to 32 ms after its stream has sent thousands of events at once; a watch that was quiet for that long does not wait",
		Why: "so more events arrive in the same time",
	},
	{
		Etcd: "a progress request is answered if all watches of its stream are up to date", Trivet: "it gets no answer during the second after a watch was canceled with a reason, such as a revoked token: ask again",
		Why: "etcd's Go client panics if that answer closely follows the cancellation",
	},
	{
		Etcd: "a watch whose caller reads slowly has a queue of answers", Trivet: "it has only its place in the history, and so may end as compacted sooner; while its stream is full, requests on it wait, also those to create or cancel a watch",
		Why: "watches that are not read must not fill the memory",
	},
	{
		Etcd: "the header of an answer with past changes has the present revision", Trivet: "it has that of the last change in the answer",
		Why: "a client that resumes from it misses nothing",
	},
	{
		Etcd: "a watch from the compacted revision itself begins with all that was changed then", Trivet: "it leaves out what was deleted then",
		Why: "nothing is kept of keys that were deleted before a compaction",
		shown: []step{
			put("a", "1"), one("KV/DeleteRange", &pb.DeleteRangeRequest{Key: []byte("a")}), put("b", "1"), // 4
			one("KV/Compact", &pb.CompactionRequest{Revision: 3}),
			create(0, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: 3}), events{},
		},
		says: "b",
	},
}

var operationDifferences = []Difference{
	{
		Etcd: "`Status` has the version of etcd", Trivet: "it always reports 3.6.0", Why: "clients switch features on by it: see [how it is made](design/etcd.md)",
		shown: []step{one("Maintenance/Status", &pb.StatusRequest{})}, says: "version:3.6.0",
	},
	{
		Etcd:   "`/health`, `/livez` and `/readyz`, with `serializable=true`, `exclude` and the paths of single checks",
		Trivet: "the same, but a full store is healthy, a replica is ready, and a member that has no state yet is alive",
		Why:    "the first two serve reads, and a restart would not help the third",
	},
	{
		Etcd: "members are added and removed", Trivet: "use `trivet serve --join` and `trivet cluster`", Why: "a new member is started first, and then joins by itself",
		shown: []step{one("Cluster/MemberRemove", &pb.MemberRemoveRequest{ID: 1})}, says: "trivet cluster remove",
	},
	{
		Etcd: "connections stay open without calls", Trivet: "they end after two to three minutes; clients open another by themselves",
		Why: "idle ones must not use up file descriptors",
	},
	{
		Etcd: "users and roles", Trivet: "use [API tokens](security.md#tokens)", Why: "Trivet's rights differ from etcd's, so the same calls would mislead",
		shown: []step{one("Auth/UserList", &pb.AuthUserListRequest{})}, says: "trivet token",
	},
	{
		Etcd: "`snapshot save`, `Hash` and `HashKV`", Trivet: "use `trivet snapshot save`, and `trivet status`, which compares the members", Why: "they are about etcd's files",
		shown: []step{one("Maintenance/HashKV", &pb.HashKVRequest{})}, says: "trivet status",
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

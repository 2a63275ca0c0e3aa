package etcdapi

import (
	"context"
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// generator makes a request at the limits of a method.
type generator struct {
	// method is the end of the method's full name.
	method string
	// request prepares the store. It may be called twice.
	request func() proto.Message
	// entries is the work that the call may cause, in units of store.EntryWork, if more than one. Such a call
	// also allocates in the state machine.
	entries uint64
}

// TestLargestRequestsStayWithinMemoryAndWorkLimits sends the largest requests of every method. Package httpapi
// has TestLargestHTTPRequestsStayWithinMemoryAndWorkLimits for its routes.
//
// Each is first sent while no memory is available, and must not allocate much. If it waited, it is sent again
// and must succeed.
func TestLargestRequestsStayWithinMemoryAndWorkLimits(t *testing.T) {
	longtest.Skip(t)
	withVirtualServer(t, []bool{false}, func(t *testing.T, v *virtualServer) {
		v.member.commits.Store(true)
		methods, covered := slices.Sorted(maps.Keys(v.methods)), map[string]bool{}
		for _, g := range v.generators(t) {
			at := slices.IndexFunc(methods, func(name string) bool { return strings.HasSuffix(name, g.method) })
			require.GreaterOrEqual(t, at, 0, "there is no method %s", g.method)
			covered[methods[at]] = true

			require.True(t, v.responses.Take("", v.responses.Limit()))
			request := g.request()
			got := v.measure(t, methods[at], request)
			v.responses.Release("", v.responses.Limit())
			if got.waited || g.entries == 0 {
				// The client's allocations count too, and a watch may list the events of a revision for all others.
				most := 1<<20 + 16*uint64(proto.Size(request))
				if g.method == "Watch/Watch" {
					most += 4 << 20
				}
				assert.LessOrEqual(t, got.allocated, most, "%s: allocated without a reservation", g.method)
			}
			if got.waited {
				assert.Equal(t, codes.Unavailable, status.Code(got.err), g.method)
				got = v.measure(t, methods[at], g.request())
			}
			assert.NoError(t, got.err, g.method)
			assert.LessOrEqual(t, got.work, max(g.entries, 1)*store.EntryWork, "%s: work", g.method)
			require.Zero(t, v.responses.Used(), "%s: memory was not released", g.method)
		}
		for _, method := range methods {
			if !covered[method] {
				assert.Equal(t, codes.Unimplemented, status.Code(v.measure(t, method, &emptypb.Empty{}).err), "%s needs a generator", method)
			}
		}
	})
}

type measurement struct {
	err             error
	waited          bool
	allocated, work uint64
}

// measure makes a call, and reads its first response that has any data.
func (v *virtualServer) measure(t *testing.T, method string, request proto.Message) (got measurement) {
	ctx, cancel := context.WithCancel(t.Context())
	var before, after runtime.MemStats
	work, starved := v.member.data.WorkStats().Work, v.starved.Load()
	runtime.ReadMemStats(&before)
	info := v.methods[method]
	stream, err := v.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: info.IsClientStream, ServerStreams: info.IsServerStream}, method, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	require.NoError(t, err)
	_ = stream.SendMsg(request) // RecvMsg reports failures
	if got.err = stream.RecvMsg(&emptypb.Empty{}); got.err == nil && method == pb.Watch_Watch_FullMethodName {
		var events pb.WatchResponse
		if got.err = stream.RecvMsg(&events); got.err == nil {
			assert.NotEmpty(t, events.Events)
		}
	}
	runtime.ReadMemStats(&after)
	got.allocated, got.work, got.waited = after.TotalAlloc-before.TotalAlloc, v.member.data.WorkStats().Work-work, v.starved.Load() != starved
	cancel()
	for range 10 { // the transport may drop a message, whose memory the garbage collector then releases
		if time.Sleep(time.Second); v.responses.Used()%v.responses.Limit() != 0 {
			runtime.GC()
		}
	}
	return got
}

// generators fills the store, and returns the generators of all supported methods. Some depend on the earlier ones.
func (v *virtualServer) generators(t *testing.T) (all []generator) {
	commit := func(n int, command func(i int) *trivetpb.Command) {
		for from := 0; from < n; from += 500 {
			var commands []*trivetpb.Command
			for i := from; i < min(from+500, n); i++ {
				commands = append(commands, command(i))
			}
			results, err := v.member.apply(commands...)
			require.NoError(t, err)
			require.Nil(t, results[len(results)-1].Problem)
		}
	}
	grant := func(int) *trivetpb.Command {
		return &trivetpb.Command{Command: &trivetpb.Command_LeaseGrant{LeaseGrant: &trivetpb.LeaseGrant{TtlMs: 3_600_000}}}
	}
	newLease := func() int64 { return int64(v.commit(t, grant(0)).GetLease().GetLease()) }
	var lease int64
	// withKeys ensures that k/ has as many keys as can be deleted at once, all with this lease.
	withKeys := func() int64 {
		if info, ok := v.member.data.Lease(uint64(lease)); !ok || info.Keys < store.MaxDeleteKeys {
			lease = newLease()
			commit(store.MaxDeleteKeys, func(i int) *trivetpb.Command {
				return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: putOp(&pb.PutRequest{Key: fmt.Appendf(nil, "k/%06d", i), Lease: lease})}}
			})
		}
		return lease
	}
	add := func(method string, entries uint64, request func() proto.Message) {
		all = append(all, generator{method, request, entries})
	}
	fixed := func(method string, request proto.Message) { add(method, 0, func() proto.Message { return request }) }
	start, end, large, value := []byte("k/"), []byte("k0"), []byte("large"), make([]byte, v.cfg.MaxRequestBytes-2*store.MaxKeyBytes)
	keys := &pb.RangeRequest{Key: start, RangeEnd: end}
	read := func(r *pb.RangeRequest) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
	}
	watch := func(r *pb.WatchCreateRequest) proto.Message {
		r.Key, r.RangeEnd, r.StartRevision = start, end, int64(v.member.data.Revision())
		return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}
	}
	withKeys()
	commit(100_000, grant)

	fixed("KV/Put", &pb.PutRequest{Key: large, Value: value, PrevKv: true})
	fixed("KV/Range", &pb.RangeRequest{Key: large})
	fixed("KV/Range", keys)
	fixed("KV/Range", &pb.RangeRequest{Key: start, RangeEnd: end, Limit: 1, SortTarget: pb.RangeRequest_MOD, SortOrder: pb.RangeRequest_DESCEND})
	fixed("KV/RangeStream", keys)
	fixed("KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{read(keys)}})
	fixed("KV/Txn", &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{read(&pb.RangeRequest{Key: start, RangeEnd: end, Limit: 800})}, maxTxnOps)})
	fixed("KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{deleteRequest(large), read(keys)}})
	add("KV/DeleteRange", 4, func() proto.Message {
		withKeys()
		return &pb.DeleteRangeRequest{Key: start, RangeEnd: end, PrevKv: true}
	})
	add("Watch/Watch", 0, func() proto.Message { return watch(&pb.WatchCreateRequest{PrevKv: true}) })
	add("Watch/Watch", 0, func() proto.Message {
		return watch(&pb.WatchCreateRequest{Fragment: true, Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}})
	})
	add("KV/Compact", 4, func() proto.Message { return &pb.CompactionRequest{Revision: int64(v.member.data.Revision())} })

	fixed("Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: store.MaxTTLMS / 1000})
	fixed("Lease/LeaseLeases", &pb.LeaseLeasesRequest{})
	add("Lease/LeaseTimeToLive", 0, func() proto.Message { return &pb.LeaseTimeToLiveRequest{ID: withKeys(), Keys: true} })
	add("Lease/LeaseKeepAlive", 0, func() proto.Message { return &pb.LeaseKeepAliveRequest{ID: withKeys()} })
	// The keys under k/ are also the queue of an election.
	fixed("Election/Leader", &v3electionpb.LeaderRequest{Name: []byte("k")})
	fixed("Election/Observe", &v3electionpb.LeaderRequest{Name: []byte("k")})
	add("Lease/LeaseRevoke", 4, func() proto.Message { return &pb.LeaseRevokeRequest{ID: withKeys()} })

	name := func(first byte) []byte { return append([]byte{first}, make([]byte, store.MaxKeyBytes-32)...) }
	own := newLease()
	leader := func() *v3electionpb.LeaderKey {
		key := fmt.Appendf(name('e'), "/%x", own)
		item, _, _ := v.member.data.Get(key)
		return &v3electionpb.LeaderKey{Name: name('e'), Key: key, Rev: int64(item.CreateRevision), Lease: own}
	}
	fixed("Lock/Lock", &v3lockpb.LockRequest{Name: name('l'), Lease: own})
	fixed("Lock/Unlock", &v3lockpb.UnlockRequest{Key: fmt.Appendf(name('l'), "/%x", own)})
	fixed("Election/Campaign", &v3electionpb.CampaignRequest{Name: name('e'), Lease: own, Value: value[:1<<10]})
	add("Election/Proclaim", 0, func() proto.Message { return &v3electionpb.ProclaimRequest{Leader: leader(), Value: value[:1<<20]} })
	add("Election/Resign", 0, func() proto.Message { return &v3electionpb.ResignRequest{Leader: leader()} })

	fixed("Maintenance/MoveLeader", &pb.MoveLeaderRequest{TargetID: idOf("n2")})
	fixed("Auth/Authenticate", &pb.AuthenticateRequest{Name: "admin", Password: v.token})
	for _, method := range []string{"Maintenance/Status", "Maintenance/Alarm", "Maintenance/Defragment", "Cluster/MemberList", "Auth/AuthStatus", "Health/Check", "Health/Watch"} {
		fixed(method, &emptypb.Empty{})
	}
	for _, version := range []string{"v1", "v1alpha"} {
		fixed(version+".ServerReflection/ServerReflectionInfo", &reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}})
	}
	return all
}

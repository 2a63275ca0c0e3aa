package gate_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"trivet/httpapi"
	"trivet/internal/server/etcdapi"
	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

const (
	noFault int32 = iota
	loseRequest
	loseResponse
	loseResults // each result has the problem, as when a follower forwards a batch
)

// lossyNode is a member whose proposals can end with an unknown outcome.
type lossyNode struct {
	*raftnode.Node
	fault atomic.Int32
}

func (n *lossyNode) Propose(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
	fault := n.fault.Load()
	if fault == loseRequest {
		return nil, context.DeadlineExceeded
	}
	results, err := n.Node.Propose(ctx, commands)
	switch fault {
	case loseResponse:
		return nil, context.DeadlineExceeded
	case loseResults:
		for i := range results {
			results[i] = &trivetpb.Result{Problem: &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: true}}
		}
	}
	return results, err
}

type record struct {
	Time, Level, Msg, Node, Remote, Op, Outcome, Queue, Job, Unique string
	Key, Prefix, Start, End                                         *string
	Revision, Keys, Lease                                           uint64
	Replayed                                                        bool
}

// names reports whether the record can explain a change of the key.
func (r record) names(key string) bool {
	switch {
	case r.Key != nil:
		return key == *r.Key
	case r.Prefix != nil:
		return strings.HasPrefix(key, *r.Prefix)
	case r.Start != nil:
		return *r.Start <= key && (*r.End == "" || key < *r.End)
	case r.Queue != "":
		return strings.HasPrefix(key, "queues/"+r.Queue+"/")
	}
	return r.Op == "revoke" && r.Outcome == "unknown"
}

type change struct {
	key      string
	revision uint64
	deleted  bool
}

// The prefixes overlap, and the keys include their neighbors and text that could break a line of the log.
var (
	auditedPrefixes = []string{"b/", "b/1", "d", "queues/on/"}
	someKeys        = []string{"a", "b", "b/", "b/1", "b/2", "b/\"\n{\"msg\":\"write\"}\x1b[2J é", "b0", "c", "d", "d/1", "e"}
)

func isAudited(key string) bool {
	return slices.ContainsFunc(auditedPrefixes, func(p string) bool { return strings.HasPrefix(key, p) })
}

// auditSite is a member with both APIs, which share an audit log.
type auditSite struct {
	*rand.Rand
	t       *testing.T
	node    *lossyNode
	http    *httpapi.Server
	etcd    *clientv3.Client
	watcher *store.Watcher
	mu      sync.Mutex
	log     bytes.Buffer
}

func (s *auditSite) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(p)
}

func newAuditSite(t *testing.T) *auditSite {
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		return l
	}
	quiet, peer, port := slog.New(slog.DiscardHandler), listen(), listen()
	node, err := raftnode.Open(raftnode.Config{
		ID: "n1", DataDir: t.TempDir(), PeerListener: peer, InitialCluster: []raftnode.Peer{{ID: "n1", Addr: peer.Addr().String()}}, Logger: quiet,
	})
	require.NoError(t, err)
	t.Cleanup(func() { node.Close(context.Background()) })
	s := &auditSite{Rand: rand.New(rand.NewPCG(1, 2)), t: t, node: &lossyNode{Node: node}}
	audit, prefixes := slog.New(slog.NewJSONHandler(s, nil)), strings.Join(auditedPrefixes, "\n")
	s.http, err = httpapi.New(s.node, httpapi.Config{Audit: audit, AuditPrefixes: prefixes, Logger: quiet})
	require.NoError(t, err)
	t.Cleanup(func() { s.http.Shutdown(context.Background()) })
	etcd, err := etcdapi.New(s.node, etcdapi.Config{Audit: audit, AuditPrefixes: prefixes, Logger: quiet})
	require.NoError(t, err)
	go etcd.Serve(port)
	t.Cleanup(func() { etcd.Shutdown(context.Background()) })
	s.etcd, err = clientv3.New(clientv3.Config{Endpoints: []string{port.Addr().String()}, Logger: zap.NewNop()})
	require.NoError(t, err)
	t.Cleanup(func() { s.etcd.Close() })
	s.watcher, err = node.Store().Watch(nil, 0)
	require.NoError(t, err)
	t.Cleanup(s.watcher.Close)
	require.Less(t, s.send("POST", "/v1/queues/first/jobs?timeout=1m", `{"json":"waits for the feature level"}`), 300)
	s.drain()
	return s
}

// drain returns the records and the changes of all keys since the last call.
func (s *auditSite) drain() (records []record, changes []change) {
	for {
		frame, err := s.watcher.Next()
		require.NoError(s.t, err)
		if frame == nil {
			break
		}
		for _, e := range frame.Events {
			changes = append(changes, change{e.Key, frame.Revision, e.Deleted()})
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.log.Reset()
	for line := range strings.Lines(s.log.String()) {
		require.NotContains(s.t, line, "SECRET")
		decoder, r := json.NewDecoder(strings.NewReader(line)), record{}
		decoder.DisallowUnknownFields()
		require.NoError(s.t, decoder.Decode(&r), line)
		records = append(records, r)
	}
	return records, changes
}

// send takes pairs of header names and values, and returns the status.
func (s *auditSite) send(method, path, body string, headers ...string) int {
	r, w := httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(body)), httptest.NewRecorder()
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	s.http.ServeHTTP(w, r)
	return w.Code
}

func pick[T any](s *auditSite, from ...T) T { return from[s.IntN(len(from))] }

func (s *auditSite) key() string   { return pick(s, someKeys...) }
func (s *auditSite) value() string { return pick(s, "1", `{"a":"SECRET"}`) }

func (s *auditSite) op(depth int) *trivetpb.Op {
	key := []byte(s.key())
	switch s.IntN(9 - depth) {
	case 0, 1:
		condition := &trivetpb.Precondition{Kind: pick(s, trivetpb.Precondition_NONE, trivetpb.Precondition_ABSENT)}
		return &trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: key, Value: []byte(s.value()), Precondition: condition}}}
	case 2:
		return &trivetpb.Op{Op: &trivetpb.Op_Patch{Patch: &trivetpb.PatchOp{Key: key, Merge: []byte(`{"a":"SECRET"}`)}}}
	case 3:
		return &trivetpb.Op{Op: &trivetpb.Op_Add{Add: &trivetpb.AddOp{Key: key, Delta: s.Int64N(2)}}}
	case 4:
		return &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Key: key}}}
	case 5:
		keys := pick(s, store.PrefixRange(key), &trivetpb.KeyRange{Start: key, End: []byte(s.key())}, &trivetpb.KeyRange{Start: key})
		return &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: keys}}}
	case 6:
		queue, unique := []byte(pick(s, "on", "off")), pick(s, nil, []byte("u"))
		if s.IntN(4) == 0 {
			return &trivetpb.Op{Op: &trivetpb.Op_Job{Job: &trivetpb.JobOp{Action: trivetpb.JobOp_DELETE, Queue: queue, Unique: unique}}}
		}
		return &trivetpb.Op{Op: &trivetpb.Op_Enqueue{Enqueue: &trivetpb.EnqueueOp{Queue: queue, Value: []byte("SECRET"), Unique: unique, Replace: s.IntN(4) == 0}}}
	}
	return &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{
		If:   []*trivetpb.Compare{{Key: key, Target: trivetpb.Compare_VERSION}},
		Then: []*trivetpb.Op{s.op(depth + 1), s.op(depth + 1)}, Else: []*trivetpb.Op{s.op(depth + 1)},
	}}}
}

func (s *auditSite) etcdOp(depth int) clientv3.Op {
	switch s.IntN(6 - depth) {
	case 0, 1:
		return clientv3.OpPut(s.key(), s.value())
	case 2:
		return clientv3.OpDelete(s.key())
	case 3:
		return clientv3.OpDelete(s.key(), pick(s, clientv3.WithPrefix(), clientv3.WithFromKey(), clientv3.WithRange(s.key())))
	}
	absent := clientv3.Compare(clientv3.Version(s.key()), "=", 0)
	return clientv3.OpTxn([]clientv3.Cmp{absent}, []clientv3.Op{s.etcdOp(depth + 1), s.etcdOp(depth + 1)}, []clientv3.Op{s.etcdOp(depth + 1)})
}

// request returns a random write, which may fail. If it is repeatable, a second call is a retry.
func (s *auditSite) request(n int) (send func(), repeatable bool) {
	ctx, key := s.t.Context(), url.PathEscape(s.key())
	switch s.IntN(8) {
	case 0, 1:
		batch := &trivetpb.BatchRequest{Ops: []*trivetpb.BatchOp{{Op: s.op(0)}, {Op: s.op(0)}, {Op: s.op(0)}}}
		body, err := proto.Marshal(batch)
		require.NoError(s.t, err)
		return func() { s.send("POST", "/v1/batch", string(body), "Content-Type", "application/x-protobuf") }, false
	case 2, 3:
		op := s.etcdOp(0)
		return func() { s.etcd.Do(ctx, op) }, false
	case 4:
		lease, err := s.etcd.Grant(ctx, 3600)
		require.NoError(s.t, err)
		for range s.IntN(3) {
			_, err = s.etcd.Put(ctx, s.key(), s.value(), clientv3.WithLease(lease.ID))
			require.NoError(s.t, err)
		}
		s.drain()
		leases := pb.NewLeaseClient(s.etcd.ActiveConnection()) // Client.Revoke would retry
		return func() { leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: int64(lease.ID)}) }, false
	}
	r := pick(s, [4]string{"PUT", "/v1/kv/" + key, s.value(), "text/plain"}, [4]string{"DELETE", "/v1/kv/" + key}, [4]string{"DELETE", "/v1/kv?prefix=" + key},
		[4]string{"PATCH", "/v1/kv/" + key, `{"a":"SECRET"}`, "application/merge-patch+json"},
		[4]string{"POST", "/v1/txn", `{"then":[{"op":"touch","key":"d","ttl":"1h"},{"op":"put","key":"b/2","json":"SECRET"}]}`, "application/json"})
	return func() { s.send(r[0], r[1], r[2], "Content-Type", r[3], "Idempotency-Key", fmt.Sprint(n)) }, true
}

func TestWriteRecordsMatchAWatch(t *testing.T) {
	s, seen := newAuditSite(t), map[string]bool{}
	for n := range longtest.Size(600, 5000) {
		send, repeatable := s.request(n)
		fault := pick(s, noFault, noFault, noFault, noFault, noFault, noFault, loseRequest, loseResponse, loseResults)
		s.node.fault.Store(fault)
		send()
		s.node.fault.Store(noFault)
		records, changes := s.drain()
		requireMatch(t, records, changes, fault != noFault, false)
		if repeatable {
			send()
			retried, more := s.drain()
			requireMatch(t, retried, append(changes, more...), false, fault != loseRequest)
			records = append(records, retried...)
		}
		for _, r := range records {
			seen[r.Op], seen[r.Outcome], seen[fmt.Sprint("replayed=", r.Replayed)], seen[fmt.Sprint("range=", r.Start != nil)] = true, true, true, true
		}
	}
	for _, kind := range []string{"put", "patch", "add", "touch", "delete", "enqueue", "revoke", "unknown", "replayed=true", "range=true"} {
		require.True(t, seen[kind], "no record has %s", kind)
	}
}

// requireMatch checks that each change of an audited key has a record, and that each record has a change.
func requireMatch(t *testing.T, records []record, changes []change, unknown, replayed bool) {
	t.Helper()
	shown, err := json.Marshal(records)
	require.NoError(t, err)
	explains := func(r record, c change) bool {
		return r.names(c.key) && (unknown || r.Revision == c.revision) && (r.Queue != "" || c.deleted == (r.Op == "delete" || r.Op == "revoke"))
	}
	for _, c := range changes {
		if isAudited(c.key) {
			require.True(t, slices.ContainsFunc(records, func(r record) bool { return explains(r, c) }), "%+v has no record in %s", c, shown)
		}
	}
	for _, r := range records {
		require.NotEmpty(t, r.Remote)
		require.Equal(t, []any{"write", unknown, unknown, replayed}, []any{r.Msg, r.Outcome == "unknown", r.Revision == 0, r.Replayed}, "%s", shown)
		require.True(t, slices.ContainsFunc(slices.Concat(someKeys, []string{"queues/on/"}), func(key string) bool { return isAudited(key) && r.names(key) }),
			"a record is outside the prefixes: %s", shown)
		// A transaction may both write and delete a key. Each step has a record, but the key changes at most once.
		undone := slices.ContainsFunc(records, func(o record) bool {
			return r.Key != nil && o.Key != nil && *o.Key == *r.Key && o.Revision == r.Revision && (o.Op == "delete") != (r.Op == "delete")
		})
		if !unknown && !undone && r.Op != "touch" { // a new TTL may leave the key's revision unchanged
			require.True(t, slices.ContainsFunc(changes, func(c change) bool { return explains(r, c) }), "a record has no change in %+v: %s", changes, shown)
		}
	}
}

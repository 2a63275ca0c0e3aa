package etcdapi

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"trivet/internal/access"
	"trivet/internal/certs"
	"trivet/internal/trivetpb"
)

// etcdsuites compares responses with a real etcd. This file has smoke tests and Trivet-specific behavior.

func TestEtcdTxnSupportsNestingAndRejectsDuplicateKeys(t *testing.T) {
	t.Parallel()
	c, ctx := serve(t, Config{}).client(nil), soon(t)
	for _, key := range []string{"a", "c", "b"} {
		_, err := c.Put(ctx, key, "v-"+key)
		require.NoError(t, err)
	}
	inner := clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.Version("new"), "=", 0)},
		[]clientv3.Op{clientv3.OpPut("in", "1"), clientv3.OpGet("", clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortDescend), clientv3.WithLimit(2))}, nil)
	r, err := c.Txn(ctx).If(clientv3.Compare(clientv3.Value("a"), "=", "v-a")).
		Then(clientv3.OpPut("new", "1"), inner, clientv3.OpPut("a", "", clientv3.WithIgnoreValue(), clientv3.WithPrevKV())).Commit()
	require.NoError(t, err)
	require.True(t, r.Succeeded)
	nested := r.Responses[1].GetResponseTxn()
	require.True(t, nested.Succeeded, "its comparison sees the state before the txn")
	found := nested.Responses[1].GetResponseRange()
	require.Equal(t, []string{"in", "new"}, []string{string(found.Kvs[0].Key), string(found.Kvs[1].Key)})
	require.True(t, found.More)
	require.EqualValues(t, 5, found.Count)
	require.Equal(t, "v-a", string(r.Responses[2].GetResponsePut().PrevKv.Value))
	got, err := c.Get(ctx, "a")
	require.NoError(t, err)
	require.Equal(t, "v-a", string(got.Kvs[0].Value))

	_, err = c.Txn(ctx).Then(clientv3.OpPut("x", "1"), clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpDelete("", clientv3.WithPrefix())}, nil)).Commit()
	require.ErrorIs(t, err, rpctypes.ErrDuplicateKey)
	_, err = c.Get(ctx, "a", clientv3.WithRev(99))
	require.ErrorIs(t, err, rpctypes.ErrFutureRev)
}

func TestNegativeRevisionInATxnReadsTheCurrentRevision(t *testing.T) {
	t.Parallel()
	c, ctx := serve(t, Config{}).client(nil), soon(t)
	_, err := c.Put(ctx, "a", "newest")
	require.NoError(t, err)
	negative := clientv3.OpGet("a", clientv3.WithRev(-2))
	r, err := c.Txn(ctx).Then(negative).Commit()
	require.NoError(t, err)
	require.Equal(t, "newest", string(r.Responses[0].GetResponseRange().Kvs[0].Value))
	_, err = c.Txn(ctx).Then(clientv3.OpGet("a", clientv3.WithRev(99))).Else(negative).Commit()
	require.ErrorIs(t, err, rpctypes.ErrFutureRev)
}

// closeFollower records whether FollowClosely was called.
type closeFollower struct {
	Node
	told bool
}

func (n *closeFollower) FollowClosely() { n.told = true }

func TestNewServerAsksItsNodeToFollowCommitsClosely(t *testing.T) {
	t.Parallel()
	node := &closeFollower{Node: serve(t, Config{}).node}
	s, err := New(node, Config{})
	require.NoError(t, err)
	require.NoError(t, s.Shutdown(soon(t)))
	require.True(t, node.told)
}

func TestWatchDeliversHistoryProgressAndFragments(t *testing.T) {
	t.Parallel()
	c, ctx := serve(t, Config{MaxRequestBytes: 4096}).client(nil), soon(t)
	for _, value := range []string{"1", "2", "3"} {
		_, err := c.Put(ctx, "k", value)
		require.NoError(t, err)
	}
	_, err := c.Delete(ctx, "k")
	require.NoError(t, err)
	changes := c.Watch(ctx, "k", clientv3.WithRev(3), clientv3.WithPrevKV())
	var got []string
	for len(got) < 3 {
		r := <-changes
		require.NoError(t, r.Err())
		for _, e := range r.Events {
			got = append(got, e.Type.String()+" "+string(e.Kv.Value)+" was "+string(e.PrevKv.Value))
		}
	}
	require.Equal(t, []string{"PUT 2 was 1", "PUT 3 was 2", "DELETE  was 3"}, got)

	// A progress response covers every watch of the stream.
	require.NoError(t, c.RequestProgress(ctx))
	r := <-changes
	require.True(t, r.IsProgressNotify())
	require.EqualValues(t, 5, r.Header.Revision)

	// Large responses are fragmented on request.
	large := c.Watch(ctx, "large", clientv3.WithPrefix(), clientv3.WithFragment())
	ops := make([]clientv3.Op, 0, 10)
	for name := range strings.SplitSeq("abcdefghij", "") {
		ops = append(ops, clientv3.OpPut("large/"+name, strings.Repeat("x", 300)))
	}
	for range 4 {
		_, err = c.Txn(ctx).Then(ops...).Commit()
		require.NoError(t, err)
	}
	n := 0
	for n < 40 {
		r := <-large
		require.NoError(t, r.Err())
		n += len(r.Events)
	}

	// A watch may start at the compacted revision, but no earlier.
	_, err = c.Put(ctx, "stands", "1")
	require.NoError(t, err)
	now, err := c.Get(ctx, "stands")
	require.NoError(t, err)
	at := now.Header.Revision
	_, err = c.Compact(ctx, at)
	require.NoError(t, err)
	r = <-c.Watch(ctx, "stands", clientv3.WithRev(at))
	require.Equal(t, "1", string(r.Events[0].Kv.Value))
	r = <-c.Watch(ctx, "stands", clientv3.WithRev(at-1))
	require.Equal(t, at, r.CompactRevision)
}

func TestEtcdClientCanUseLeasesAndMutexes(t *testing.T) {
	t.Parallel()
	s := serve(t, Config{})
	c, ctx := s.client(nil), soon(t)
	lease, err := c.Grant(ctx, 60)
	require.NoError(t, err)
	_, err = c.Put(ctx, "leased", "", clientv3.WithLease(lease.ID))
	require.NoError(t, err)
	left, err := c.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys())
	require.NoError(t, err)
	require.Equal(t, "leased", string(left.Keys[0]))
	alive, err := c.KeepAliveOnce(ctx, lease.ID)
	require.NoError(t, err)
	require.EqualValues(t, 60, alive.TTL)
	_, err = c.KeepAliveOnce(ctx, 12345)
	require.ErrorIs(t, err, rpctypes.ErrLeaseNotFound)

	first, err := concurrency.NewSession(c)
	require.NoError(t, err)
	lock := concurrency.NewMutex(first, "lock")
	require.NoError(t, lock.Lock(ctx))
	second, err := concurrency.NewSession(c)
	require.NoError(t, err)
	require.ErrorIs(t, concurrency.NewMutex(second, "lock").TryLock(ctx), concurrency.ErrLocked)
	require.NoError(t, first.Close()) // revokes the lease, and so releases the lock
	require.NoError(t, concurrency.NewMutex(second, "lock").Lock(ctx))

	members, err := c.MemberList(ctx)
	require.NoError(t, err)
	require.Equal(t, []string{"http://" + s.addr}, members.Members[0].ClientURLs)
}

func TestLockServiceQueuesWaitersAndJSONWatchDeliversEvents(t *testing.T) {
	t.Parallel()
	s := serve(t, Config{})
	c, ctx := s.client(nil), soon(t)
	locks := v3lockpb.NewLockClient(c.ActiveConnection())
	first, err := locks.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("nightly")})
	require.NoError(t, err)
	second := make(chan error, 1)
	go func() {
		_, err := locks.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("nightly")})
		second <- err
	}()
	for { // until it waits
		r, err := c.Get(ctx, "nightly/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		require.NoError(t, err)
		if r.Count == 2 {
			break
		}
	}
	_, err = locks.Unlock(ctx, &v3lockpb.UnlockRequest{Key: first.Key})
	require.NoError(t, err)
	require.NoError(t, <-second)

	ask, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.addr+"/v3/watch", strings.NewReader(`{"create_request":{"key":"YQ==","start_revision":1}}`))
	require.NoError(t, err)
	response, err := http.DefaultClient.Do(ask)
	require.NoError(t, err)
	defer response.Body.Close()
	lines := json.NewDecoder(response.Body)
	next := func() (line struct {
		Result struct {
			Created bool
			Events  []struct{ Kv struct{ Key, Value []byte } }
		}
	}) {
		require.NoError(t, lines.Decode(&line))
		return line
	}
	require.True(t, next().Result.Created)
	_, err = c.Put(ctx, "a", "1")
	require.NoError(t, err)
	require.Equal(t, "1", string(next().Result.Events[0].Kv.Value))
}

// A secured member accepts API tokens over TLS, for both gRPC and JSON.
func TestSecuredMemberEnforcesAPITokenPermissions(t *testing.T) {
	t.Parallel()
	dir := t.TempDir() + "/certs"
	require.NoError(t, certs.Init(dir, []certs.Host{{ID: "n1", Names: []string{"127.0.0.1"}}}, time.Now()))
	memberDir, err := certs.Open(dir+"/n1", "n1")
	require.NoError(t, err)
	api, err := memberDir.API(nil)
	require.NoError(t, err)
	server, caller := &tls.Config{GetCertificate: api.GetCertificate}, &tls.Config{RootCAs: memberDir.CA.Pool()}

	s, ctx := serve(t, Config{TLS: server, RequireToken: true}), soon(t)
	secret, hash := access.Secret([32]byte{1})
	create := &trivetpb.TokenCreate{Token: &trivetpb.APIToken{Name: "app", Hash: hash[:], Rules: []*trivetpb.AccessRule{{Prefix: []byte("app/"), Right: access.Write}}}}
	require.Eventually(t, func() bool {
		r, err := s.node.Propose(ctx, []*trivetpb.Command{{Command: &trivetpb.Command_TokenCreate{TokenCreate: create}}})
		return err == nil && r[0].Problem == nil
	}, 10*time.Second, 20*time.Millisecond)

	c := s.client(func(c *clientv3.Config) { withTLS(caller)(c); c.Username, c.Password = "app", secret })
	_, err = c.Put(ctx, "app/a", "1")
	require.NoError(t, err)
	_, err = c.Put(ctx, "other", "1")
	require.ErrorIs(t, err, rpctypes.ErrPermissionDenied)
	_, err = c.Get(ctx, "", clientv3.WithPrefix())
	require.ErrorIs(t, err, rpctypes.ErrPermissionDenied)
	refused := <-c.Watch(ctx, "other")
	require.ErrorContains(t, refused.Err(), "permission denied")
	_, err = s.client(withTLS(caller)).Get(ctx, "app/a")
	require.ErrorIs(t, err, rpctypes.ErrUserEmpty)

	plain := &http.Client{Transport: &http.Transport{TLSClientConfig: caller, ForceAttemptHTTP2: true, DisableKeepAlives: true}}
	post := func(token string) string {
		r, err := http.NewRequest("POST", "https://"+s.addr+"/v3/kv/range", strings.NewReader(`{"key":"YXBwL2E="}`))
		require.NoError(t, err)
		r.Header.Set("Authorization", token)
		resp, err := plain.Do(r)
		require.NoError(t, err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return string(body)
	}
	require.Contains(t, post(secret), `"value":"MQ=="`)
	require.Contains(t, post("tv1.wrong"), "invalid auth token")
}

// Requests from web pages are rejected, to prevent cross-site writes.
func TestRequestsWithAnOriginHeaderAreRejected(t *testing.T) {
	t.Parallel()
	s := serve(t, Config{})
	for origin, want := range map[string]int{"": 200, "http://example.org": 403, "http://" + s.addr: 403} {
		r, err := http.NewRequest("POST", "http://"+s.addr+"/v3/kv/range", strings.NewReader(`{"key":"YQ=="}`))
		require.NoError(t, err)
		if origin != "" {
			r.Header.Set("Origin", origin)
		}
		resp, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		resp.Body.Close()
		require.Equal(t, want, resp.StatusCode, origin)
	}
	http.DefaultClient.CloseIdleConnections()
}

func TestMalformedJSONWatchRequestIsRejected(t *testing.T) {
	t.Parallel()
	s, transport := serve(t, Config{}), &http.Transport{}
	defer transport.CloseIdleConnections()
	for body, want := range map[string]string{
		`{"create_request":{"key":"Zm9v"}}`: `200 .*"created":true`,
		`{"create_request":{"key":"foo:"}}`: `400 .*invalid value for bytes field key.*base64`,
		`{"key":"Zm9v"}`:                    `400 .*request is empty`,
		`{nonsense`:                         `400 .*invalid character`,
		``:                                  `400 .*send JSON`,
	} {
		for _, path := range []string{"/v3/watch", "/v3beta/watch"} {
			r, err := http.NewRequestWithContext(soon(t), "POST", "http://"+s.addr+path, strings.NewReader(body))
			require.NoError(t, err)
			resp, err := transport.RoundTrip(r)
			require.NoError(t, err, body)
			line, _ := bufio.NewReader(resp.Body).ReadString('\n')
			resp.Body.Close()
			require.Regexp(t, want, resp.Status+line)
		}
	}
}

// An unread stream with many watches blocks neither writes nor other watches.
func TestUnreadWatchesBlockNeitherWritesNorOtherWatches(t *testing.T) {
	t.Parallel()
	s, ctx := serve(t, Config{MaxWatches: 1000}), soon(t)
	conn, err := grpc.NewClient(s.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	unread, cancel := context.WithCancel(ctx)
	stream, err := pb.NewWatchClient(conn).Watch(unread)
	require.NoError(t, err)
	for range 900 {
		require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}}}}))
	}
	c := s.client(nil)
	changes := c.Watch(ctx, "k")
	for range 50 {
		_, err := c.Put(ctx, "k", strings.Repeat("x", 100_000))
		require.NoError(t, err)
	}
	for n := 0; n < 50; {
		r := <-changes
		require.NoError(t, r.Err())
		n += len(r.Events)
	}
	cancel()
}

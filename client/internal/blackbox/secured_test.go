package blackbox

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/httpapi"
	"trivet/internal/access"
	"trivet/internal/certs"
	"trivet/internal/testing/testports"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
	"trivet/trivettest"
)

// realm is a cluster whose members can be secured, so that they require HTTPS and tokens. They keep advertising
// http:// addresses.
type realm struct {
	t       testing.TB
	members []*realmMember
	// caller verifies the members' certificates. admin is an admin token.
	caller *tls.Config
	admin  string
	// dir holds the credential files that a client needs.
	dir string
}

type realmMember struct {
	node   *raftnode.Node
	server *tls.Config
	addr   string // of the API
	api    *httpapi.Server
	served chan error
}

// newRealm starts a cluster of unsecured members.
func newRealm(t testing.TB, members int) *realm {
	t.Helper()
	dir := t.TempDir()
	var hosts []certs.Host
	var peers []raftnode.Peer
	var listeners []net.Listener
	for i := range members {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		listeners = append(listeners, l)
		id := "n" + strconv.Itoa(i+1)
		hosts = append(hosts, certs.Host{ID: id, Names: []string{"127.0.0.1"}})
		peers = append(peers, raftnode.Peer{ID: id, Addr: l.Addr().String()})
	}
	require.NoError(t, certs.Init(dir+"/certs", hosts, time.Now()))
	secret, err := os.ReadFile(dir + "/certs/admin/token")
	require.NoError(t, err)
	r := &realm{t: t, admin: string(secret[:len(secret)-1]), dir: dir + "/certs/admin"}
	for i, peer := range peers {
		certDir, err := certs.Open(filepath.Join(dir, "certs", peer.ID), peer.ID)
		require.NoError(t, err)
		api, err := certDir.API(nil)
		require.NoError(t, err)
		r.caller = &tls.Config{RootCAs: certDir.CA.Pool()}
		m := &realmMember{server: &tls.Config{GetCertificate: api.GetCertificate}, addr: testports.Address(t)}
		r.members = append(r.members, m)
		l, err := net.Listen("tcp", m.addr)
		require.NoError(t, err)
		m.node, err = raftnode.Open(raftnode.Config{
			ID: peer.ID, DataDir: filepath.Join(dir, peer.ID), PeerListener: listeners[i], AdvertisePeer: peer.Addr,
			AdvertiseAPI: "http://" + m.addr, InitialCluster: peers, Timing: trivettest.Timing, Logger: slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)
		m.serve(t, l, httpapi.Config{})
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel() // stop without transferring leadership
		for _, m := range r.members {
			m.stop(t)
			if err := m.node.Close(ctx); !errors.Is(err, context.Canceled) {
				require.NoError(t, err)
			}
		}
	})
	_, hash, err := access.ParseSecret(r.admin)
	require.NoError(t, err)
	r.create(hash, &trivetpb.APIToken{Name: "admin", Admin: true})
	return r
}

func (m *realmMember) serve(t testing.TB, l net.Listener, cfg httpapi.Config) {
	var err error
	cfg.Logger = slog.New(slog.DiscardHandler)
	m.api, err = httpapi.New(m.node, cfg)
	require.NoError(t, err)
	m.served = make(chan error, 1)
	api, served := m.api, m.served
	go func() { served <- api.Serve(l) }()
}

func (m *realmMember) stop(t testing.TB) {
	require.NoError(t, m.api.Close())
	<-m.served
}

// close restarts a member's API with TLS and tokens.
func (r *realm) close(members ...int) {
	r.t.Helper()
	for _, i := range members {
		m := r.members[i]
		m.stop(r.t)
		l, err := net.Listen("tcp", m.addr)
		require.NoError(r.t, err)
		m.serve(r.t, l, httpapi.Config{TLS: m.server, RequireToken: true})
	}
}

// newSecuredRealm starts a cluster of secured members.
func newSecuredRealm(t testing.TB, members int) *realm {
	t.Helper()
	r := newRealm(t, members)
	for i := range r.members {
		r.close(i)
	}
	return r
}

// create adds a token with this hash, once the cluster supports tokens.
func (r *realm) create(hash [32]byte, token *trivetpb.APIToken) {
	r.t.Helper()
	ctx := within(r.t)
	token.Hash = hash[:]
	for r.members[0].node.Store().Level() < store.LevelTokens {
		require.NoError(r.t, ctx.Err())
		time.Sleep(time.Millisecond)
	}
	results, err := r.members[0].node.Propose(ctx, []*trivetpb.Command{{Command: &trivetpb.Command_TokenCreate{TokenCreate: &trivetpb.TokenCreate{Token: token}}}})
	require.NoError(r.t, err)
	require.Nil(r.t, results[0].Problem)
}

// endpoints returns the members' URLs with this scheme.
func (r *realm) endpoints(scheme string) (urls []string) {
	for _, m := range r.members {
		urls = append(urls, scheme+"://"+m.addr)
	}
	return urls
}

// config returns a client configuration with the admin token.
func (r *realm) config() client.Config {
	return client.Config{Endpoints: r.endpoints("https"), TLS: r.caller, Token: r.admin}
}

// token creates and returns a token that may write everything.
func (r *realm) token(name string) string {
	r.t.Helper()
	admin := open(r.t, r.config())
	secret, _, err := admin.TokenCreate(within(r.t), client.NewToken{Name: name, Rules: []client.TokenRule{
		{Of: client.RuleOfKeys, All: true, Right: client.RightWrite}, {Of: client.RuleOfLocks, All: true, Right: client.RightWrite}, {Of: client.RuleOfPools, All: true, Right: client.RightWrite},
	}})
	require.NoError(r.t, err)
	return secret
}

func (r *realm) revoke(secret string) {
	r.t.Helper()
	require.NoError(r.t, open(r.t, r.config()).TokenRevoke(within(r.t), secret))
}

// tokenFile returns the path of a file with the token.
func tokenFile(t testing.TB, token string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "token")
	writeToken(t, path, token)
	return path
}

// writeToken replaces the file atomically.
func writeToken(t testing.TB, path, token string) {
	t.Helper()
	require.NoError(t, os.WriteFile(path+".new", []byte(token+"\n"), 0o600))
	require.NoError(t, os.Rename(path+".new", path))
}

// While members are secured one by one, a client with http:// URLs sees no failed call, and each write is
// applied once. It soon stops sending plain HTTP to secured members.
func TestCallsSucceedWhileMembersAreSecuredOneByOne(t *testing.T) {
	r := newRealm(t, 3)
	c := open(t, client.Config{Endpoints: r.endpoints("http"), TLS: r.caller, Token: r.admin})
	ctx := within(t)
	added := int64(0)
	calls := func() {
		for range 20 {
			added++
			sum, err := c.Add(ctx, "sum", 1)
			require.NoError(t, err)
			require.Equal(t, added, sum)
			_, err = c.Get(ctx, "sum")
			require.NoError(t, err)
			lease, err := c.LeaseGrant(ctx, time.Minute)
			require.NoError(t, err)
			_, err = c.LeaseRevoke(ctx, lease.ID)
			require.NoError(t, err)
		}
	}
	calls()
	for i := range r.members {
		r.close(i)
		calls()
		for _, url := range r.endpoints("http") {
			_, err := c.Status(ctx, url)
			require.NoError(t, err)
		}
	}
	cluster, err := c.Cluster(ctx)
	require.NoError(t, err)
	for _, m := range cluster.Members {
		require.Contains(t, m.API, "http://")
		_, err := c.Status(ctx, m.API)
		require.NoError(t, err)
	}
}

// A client that cannot verify a secured member's certificate uses the other members.
func TestMemberWithAnUntrustedCertificateIsSkipped(t *testing.T) {
	r := newRealm(t, 3)
	c := open(t, client.Config{Endpoints: r.endpoints("http"), Token: r.admin})
	r.close(0)
	for range 20 {
		_, err := c.Add(within(t), "sum", 1)
		require.NoError(t, err)
		_, err = c.Get(within(t), "sum")
		require.NoError(t, err)
	}
	r.close(1, 2)
	_, err := c.Get(within(t), "sum")
	require.ErrorContains(t, requireError(t, err, client.NotApplied, client.ErrUnavailable), "provide the cluster's ca.crt")
}

// A watch resumes without a gap when its member is secured.
func TestWatchSurvivesSecuringItsMember(t *testing.T) {
	r := newRealm(t, 1)
	c := open(t, client.Config{Endpoints: r.endpoints("http"), TLS: r.caller, Token: r.admin})
	ctx := within(t)
	seen := 0
	for f, err := range c.Watch(ctx, client.All()) {
		require.NoError(t, err)
		if f.Kind == client.FrameChange {
			require.Equal(t, strconv.Itoa(seen), f.Events[0].Item.Key)
			if seen++; seen == 3 {
				break
			}
			r.close(0)
		}
		_, err := c.Put(ctx, strconv.Itoa(seen), nil)
		require.NoError(t, err)
	}
	require.Equal(t, 3, seen)
}

// wrong_member means that another member may be able to serve the request.
func TestWriteFailsOverAfterAWrongMemberError(t *testing.T) {
	s := &script{respond: func(r *http.Request, _ int) (*http.Response, error) {
		if r.URL.Host == "n1" {
			return response(r, 421, "application/problem+json", `{"code":"wrong_member","outcome":"not_applied","retryable":true}`), nil
		}
		return agreeable(r), nil
	}}
	c := s.open(t, "n1", "n2")
	defer c.Close()
	for range 4 {
		_, err := c.Put(t.Context(), "k", nil)
		require.NoError(t, err)
	}
}

func TestViewUpdateKeepsALeaseWhoeverOwnsIt(t *testing.T) {
	r, ctx := newRealm(t, 1), within(t)
	r.close(0)
	as := func(name string) *client.Client {
		cfg := r.config()
		cfg.Token = r.token(name)
		return open(t, cfg)
	}
	owner, other := as("agent"), as("controller")
	lease, err := owner.LeaseGrant(ctx, time.Hour)
	require.NoError(t, err)
	_, err = owner.Put(ctx, "n", []byte("0"), client.WithLease(lease.ID))
	require.NoError(t, err)
	twice := func(c *client.Client) error {
		_, err := c.Update(ctx, func(tx *client.Tx) error {
			for range 2 {
				if _, err := client.JSON[int](c, "").In(tx).Update("n", func(n *int, _ bool) error { *n++; return nil }); err != nil {
					return err
				}
			}
			return nil
		})
		return err
	}
	require.NoError(t, twice(owner))
	require.NoError(t, twice(other))
	item, err := owner.Get(ctx, "n")
	require.NoError(t, err)
	require.Equal(t, "4", string(item.Value))
	require.Equal(t, lease.ID, item.Lease)
}

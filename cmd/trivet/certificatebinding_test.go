package main

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"trivet/client"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/certs"
	"trivet/internal/testing/longtest"
)

func TestCertificateBoundToATokenAuthenticatesOnTheHTTPAndEtcdAPIs(t *testing.T) {
	longtest.Skip(t)
	s, ctx := newSecuredSite(t), t.Context()
	etcdURL := "https://" + s.api(2)
	s.serve(1, "--client-ca certs/n1/ca.crt --etcd "+s.api(2))
	admin := func(line string) string {
		return s.must(line + " --client-cert certs/n1/member.crt --client-key certs/n1/member.key")
	}
	member, err := certs.Open(s.path("certs/n1"), "n1")
	require.NoError(t, err)
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: pkix.Name{CommonName: "web"}, DNSNames: []string{"web.example"}, URIs: []*url.URL{{Scheme: "spiffe", Host: "example", Path: "/web"}},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}, member.CA.Cert, public, member.CA.Key)
	require.NoError(t, err)
	web := tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}

	present := func(cert tls.Certificate) *tls.Config {
		return &tls.Config{RootCAs: member.CA.Pool(), Certificates: []tls.Certificate{cert}}
	}
	dial := func(cert tls.Certificate, token string) *client.Client {
		c, err := client.Open(ctx, client.Config{Endpoints: []string{"https://" + s.api(1)}, TLS: present(cert), Token: token})
		require.NoError(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	native := dial(web, "")
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{etcdURL}, TLS: present(web)})
	require.NoError(t, err)
	defer etcd.Close()
	gateway := &http.Client{Transport: &http.Transport{TLSClientConfig: present(web)}}
	defer gateway.CloseIdleConnections()
	putAsJSON := func() int {
		resp, err := gateway.Post(etcdURL+"/v3/kv/put", "application/json", strings.NewReader(`{"key":"d2ViL2s="}`))
		require.NoError(t, err)
		resp.Body.Close()
		return resp.StatusCode
	}
	rejected := func(reason string) {
		t.Helper()
		_, err := native.TokenSelf(ctx)
		require.ErrorContains(t, err, reason)
		_, err = etcd.Put(ctx, "web/k", "v")
		require.ErrorIs(t, err, rpctypes.ErrUserEmpty)
		require.Equal(t, http.StatusBadRequest, putAsJSON())
	}

	admin("token create web --admin")
	rejected("none is bound") // a token's name is not an identity
	for _, identity := range []string{"CN=web", "DNS=web.example", "URI=spiffe://example/web"} {
		id := admin("token create shop --write web/ --certificate " + identity)
		require.Contains(t, admin("token list"), "shop (certificate "+identity+")")
		self, err := native.TokenSelf(ctx)
		require.NoError(t, err)
		require.Equal(t, []string{id, identity}, []string{self.ID, self.Certificate})
		_, err = native.Tokens(ctx)
		require.ErrorIs(t, err, client.ErrPermissionDenied)
		_, err = etcd.Put(ctx, "web/k", "v")
		require.NoError(t, err)
		_, err = etcd.Put(ctx, "other", "v")
		require.ErrorIs(t, err, rpctypes.ErrPermissionDenied)
		require.Equal(t, http.StatusOK, putAsJSON())

		watch := etcd.Watch(ctx, "web/k", clientv3.WithCreatedNotify())
		require.True(t, (<-watch).Created)
		require.Equal(t, id, admin("token create shop --write web/ --write other --replace --certificate "+identity))
		_, err = etcd.Txn(ctx).Then(clientv3.OpPut("other", "v"), clientv3.OpPut("web/k", "v")).Commit()
		require.NoError(t, err)
		require.Len(t, (<-watch).Events, 1)
		admin("token create shop --write other --replace --certificate " + identity)
		admin("put web/k secret")
		require.Empty(t, (<-watch).Events, "the watch ends with its permission")

		admin("token revoke " + id)
		rejected("none is bound")
	}

	secret, err := connect.ReadWord(s.path("certs/admin/token"))
	require.NoError(t, err)
	withToken := dial(web, secret) // the token takes precedence over the bindings
	for _, identity := range []string{"CN=web", "DNS=web.example", "CN=n1"} {
		_, err := withToken.TokenBind(ctx, identity, client.NewToken{Name: "shop", Metrics: true})
		require.NoError(t, err)
	}
	rebound, err := withToken.TokenRebind(ctx, "CN=web", client.NewToken{Name: "shop", Admin: true})
	require.NoError(t, err)
	require.True(t, rebound.Admin)
	rejected("ambiguous")
	_, err = dial(member.Member, "").TokenSelf(ctx)
	require.ErrorIs(t, err, client.ErrUnauthenticated)
	s.refuses("token create shop --admin --certificate web.crt", "not an identity")
}

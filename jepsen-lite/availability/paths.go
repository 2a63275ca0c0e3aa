package availability

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"trivet/client"
	"trivet/jepsen-lite/sdk"
	"trivet/jepsen-lite/service"
)

const etcdPort = "2379"

// path is a way for a service to reach the cluster, and a column of the matrix.
type path struct {
	name string
	open func(*trial, context.Context) (service.Store, error)
	// advisory means that failures do not affect the verdict. etcd's client sends requests to each
	// connected endpoint in turn, whatever its health.
	advisory bool
}

var (
	goPath         = path{name: "Go client", open: (*trial).direct}
	balancedPath   = path{name: "Go client, TCP balancer", open: (*trial).balanced}
	haproxyPath    = path{name: "HTTP, HAProxy", open: (*trial).proxied}
	etcdPath       = path{name: "etcd's client", open: (*trial).etcd, advisory: true}
	typeScriptPath = path{name: "TypeScript", open: driven(sdk.TypeScript)}
	pythonPath     = path{name: "Python", open: driven(sdk.Python)}
)

func (t *trial) cert(name string) string { return filepath.Join(t.dir, "certs", name) }

func (t *trial) open(ctx context.Context, config client.Config) (service.GoClient, error) {
	c, err := client.Open(ctx, config)
	if err == nil {
		t.atEnd(func() error { _ = c.Close(); return nil }) // its session may be out of reach
	}
	return service.GoClient{Client: c}, err
}

func (t *trial) direct(ctx context.Context) (service.Store, error) { return t.open(ctx, t.config) }

func (t *trial) balanced(ctx context.Context) (service.Store, error) {
	at, err := t.startHAProxy(ctx, "tcp", tcpBalancer)
	if err != nil {
		return nil, err
	}
	return t.through(ctx, at)
}

// through opens a Go client that uses only the balancer at a URL.
func (t *trial) through(ctx context.Context, at string) (service.Store, error) {
	config := t.config
	config.Endpoints, config.DisableDiscovery = []string{at}, true
	return t.open(ctx, config)
}

func (t *trial) proxied(ctx context.Context) (service.Store, error) {
	at, err := t.startHAProxy(ctx, "http", t.HAProxyConfig)
	// The pool has no limit. Without the timeouts, net/http would keep connecting for a request that has ended.
	transport := &http.Transport{
		MaxIdleConnsPerHost: 4096, TLSClientConfig: t.callerTLS(),
		DialContext: (&net.Dialer{Timeout: service.Deadline}).DialContext, TLSHandshakeTimeout: service.Deadline,
	}
	return service.HTTP{Transport: transport, URL: at, Token: t.config.Token}, err
}

// callerTLS omits Go's post-quantum key share, which would cost the load generator more than it costs HAProxy.
func (t *trial) callerTLS() *tls.Config {
	config := t.config.TLS.Clone()
	if config != nil {
		config.CurvePreferences = []tls.CurveID{tls.X25519}
	}
	return config
}

// driven opens the client of another language. Its driver prefers the first endpoint, so that is the member that will fail.
func driven(language sdk.Language) func(*trial, context.Context) (service.Store, error) {
	return func(t *trial, ctx context.Context) (service.Store, error) {
		status, err := t.admin.Cluster(ctx)
		if err != nil {
			return nil, err
		}
		first := status.Leader
		if t.scenario.follower != nil && t.scenario.leader == nil {
			first = t.chooseFollower(status.Leader)
		}
		others := slices.DeleteFunc(slices.Clone(t.config.Endpoints), func(url string) bool { return url == t.urls[first] })
		env := []string{"TRIVET_ENDPOINTS=" + t.urls[first] + "," + strings.Join(others, ",")}
		if t.tls {
			env = append(env, "TRIVET_CERTS="+t.cert("admin"))
		}
		log, err := os.Create(filepath.Join(t.dir, string(language)+".log"))
		if err != nil {
			return nil, err
		}
		defer log.Close()
		d, err := sdk.Start(".", language, env, log)
		if err == nil {
			t.atEnd(func() error { d.Close(); return nil })
		}
		return d, err
	}
}

func (t *trial) etcd(context.Context) (service.Store, error) {
	config := clientv3.Config{TLS: t.config.TLS.Clone(), Logger: zap.NewNop()}
	if t.tls {
		config.Username, config.Password = "admin", t.config.Token
	}
	for _, endpoint := range t.config.Endpoints {
		u, err := url.Parse(endpoint)
		if err != nil {
			return nil, err
		}
		config.Endpoints = append(config.Endpoints, fmt.Sprint(u.Scheme, "://", net.JoinHostPort(u.Hostname(), etcdPort)))
	}
	c, err := clientv3.New(config)
	if err == nil {
		t.atEnd(c.Close)
	}
	return etcdStore{c}, err
}

type etcdStore struct{ client *clientv3.Client }

func (s etcdStore) Get(ctx context.Context, key string) error {
	_, err := s.client.Get(ctx, key)
	return err
}

func (s etcdStore) Put(ctx context.Context, key string) error {
	_, err := s.client.Put(ctx, key, service.Value)
	return err
}

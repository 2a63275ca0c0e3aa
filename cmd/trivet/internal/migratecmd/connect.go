package migratecmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/status"

	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/textfile"
	"trivet/internal/tlsconn"
)

// This file connects to both clusters of a migration and diagnoses connection failures.

// etcd connects to the cluster given by --from-etcd or --to-etcd.
func (f *migrateFlags) etcd(ctx context.Context) (*clientv3.Client, error) {
	cfg := clientv3.Config{Endpoints: append(f.from, f.to...), DialTimeout: f.Timeout, Username: f.user, Logger: zap.NewNop()}
	if !f.etcdTLS.Empty() || f.etcdTLS.TrustedCAFile != "" {
		var err error
		if cfg.TLS, err = f.etcdTLS.ClientConfig(); err != nil {
			return nil, cli.Failf(cli.ExitUsage, "--etcd-ca, --etcd-cert, --etcd-key: %w", err)
		}
	} else if strings.HasPrefix(cfg.Endpoints[0], "https://") {
		cfg.TLS = &tls.Config{}
	}
	f.etcdConfig = cfg.TLS
	switch {
	case f.user != "" && f.passwordFile == "":
		return nil, cli.Failf(cli.ExitUsage, "--etcd-password-file is missing: --etcd-user takes only the user name")
	case f.user == "" && f.passwordFile != "":
		return nil, cli.Failf(cli.ExitUsage, "--etcd-password-file requires --etcd-user")
	case f.user != "":
		text, err := os.ReadFile(f.passwordFile)
		if err == nil {
			text, err = textfile.Decode(text)
		}
		if err != nil {
			return nil, cli.Failf(cli.ExitUsage, "--etcd-password-file: %w", err)
		}
		cfg.Password = strings.TrimSpace(string(text))
	}
	c, err := clientv3.New(cfg)
	if err != nil {
		return nil, f.toEtcd().explainFailure(ctx, cfg.Endpoints, err)
	}
	return c, nil
}

// route holds a cluster's TLS configuration, which may be nil, and the names of the flags that set it.
type route struct {
	tls              *tls.Config
	caFlag, certFlag string
}

func (f *migrateFlags) toEtcd() route {
	return route{f.etcdConfig, "--etcd-ca", "--etcd-cert and --etcd-key"}
}
func (f *migrateFlags) toTrivet() route {
	return route{f.TLS, "--ca", "--client-cert and --client-key"}
}

// fetchClusterID returns a cluster's ID, or an error with advice.
func (f *migrateFlags) fetchClusterID(ctx context.Context, c *clientv3.Client, by route) (uint64, error) {
	one, cancel := context.WithTimeout(ctx, f.Timeout)
	defer cancel()
	r, err := c.Get(one, cmp.Or(f.prefix, "\x00"), clientv3.WithCountOnly()) // the user's permissions may be limited to the prefix
	if err != nil {
		return 0, by.explainFailure(ctx, c.Endpoints(), err)
	}
	return r.Header.ClusterId, nil
}

// explainFailure explains why the first request failed.
func (r route) explainFailure(ctx context.Context, endpoints []string, err error) error {
	where := strings.Join(endpoints, ", ")
	_, isGRPC := status.FromError(err)
	switch {
	case errors.Is(err, rpctypes.ErrUserEmpty):
		return cli.Failf(cli.ExitUnserved, "%s requires authentication: use --etcd-user and --etcd-password-file", where)
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		return cli.Failf(cli.ExitUnserved, "%s: %w: use a user or token with read permission for all keys, or limit the copy with --prefix", where, err)
	case errors.Is(err, context.DeadlineExceeded), isGRPC:
		if why := r.diagnose(ctx, endpoints[0]); why != "" {
			return cli.Failf(cli.ExitUnserved, "no response from %s: %s", where, why)
		}
	}
	return cli.Failf(cli.ExitUnserved, "%s: %w", where, err)
}

// diagnoseTimeout is how long diagnose waits.
const diagnoseTimeout = 2 * time.Second

// diagnose explains why an endpoint is unusable, or returns "" if it finds no problem. etcd's client retries until
// its deadline and then hides the cause, so diagnose requests /version over HTTP or HTTPS.
func (r route) diagnose(ctx context.Context, endpoint string) string {
	if !strings.Contains(endpoint, "://") && r.tls != nil {
		endpoint = "https://" + endpoint
	} else if !strings.Contains(endpoint, "://") {
		endpoint = "http://" + endpoint
	}
	ctx, cancel := context.WithTimeout(ctx, diagnoseTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(endpoint, "/")+"/version", nil)
	if err != nil || req.URL.Scheme != "http" && req.URL.Scheme != "https" { // etcd's client supports other schemes, such as unix
		return ""
	}
	resp, err := (&http.Transport{TLSClientConfig: r.tls.Clone(), DisableKeepAlives: true}).RoundTrip(req)
	if err == nil {
		defer resp.Body.Close()
		switch {
		case resp.Header.Get("Trivet-Node") != "":
			return "this port is Trivet's HTTP API: use the address of --etcd"
		case resp.StatusCode == http.StatusOK:
			return ""
		case req.URL.Scheme == "http":
			return "the server returned " + resp.Status + ": check the address, and use https:// if etcd uses TLS"
		}
		return "the server returned " + resp.Status + ": check that this is an etcd client URL"
	}
	return r.explainDial(req.URL, err)
}

// explainDial turns a connection error into advice.
func (r route) explainDial(u *url.URL, err error) string {
	var untrusted *tls.CertificateVerificationError
	var noTLS tls.RecordHeaderError
	var op *net.OpError
	switch {
	case errors.As(err, &untrusted):
		return untrusted.Err.Error() + ": pass the server's CA with " + r.caFlag + ", and use a host name that its certificate lists"
	case tlsconn.AsksForCertificate(err):
		return "the server requires a client certificate from a CA that it trusts: use " + r.certFlag
	case errors.As(err, &noTLS):
		return "the server does not use TLS: use http://"
	case errors.As(err, &op) && op.Op == "dial", errors.Is(err, context.DeadlineExceeded):
		return "is etcd running at this address? " + err.Error()
	case u.Scheme == "http":
		return "the server closed the connection: if it uses TLS, use https://"
	}
	return "the server closed the connection (" + err.Error() + "): if it does not use TLS, use http://; otherwise it may require " + r.certFlag
}

package main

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

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/status"

	"trivet/internal/tlsconn"
)

// How load connects to both clusters of a copy, and says why it cannot.

// etcd returns a client of the etcd.
func (f *loadFlags) etcd(ctx context.Context) (*clientv3.Client, error) {
	cfg := clientv3.Config{Endpoints: append(f.from, f.to...), DialTimeout: f.timeout, Username: f.user, Logger: zap.NewNop()}
	if !f.etcdTLS.Empty() || f.etcdTLS.TrustedCAFile != "" {
		var err error
		if cfg.TLS, err = f.etcdTLS.ClientConfig(); err != nil {
			return nil, failf(exitUsage, "--etcd-ca, --etcd-cert, --etcd-key: %w", err)
		}
	} else if strings.HasPrefix(cfg.Endpoints[0], "https://") {
		cfg.TLS = &tls.Config{}
	}
	f.etcdConfig = cfg.TLS
	switch {
	case f.user != "" && f.passwordFile == "":
		return nil, failf(exitUsage, "--etcd-password-file is missing: --etcd-user takes the name alone, and the password comes from that file")
	case f.user == "" && f.passwordFile != "":
		return nil, failf(exitUsage, "--etcd-user is missing, whose password --etcd-password-file has")
	case f.user != "":
		text, err := os.ReadFile(f.passwordFile)
		if err == nil {
			text, err = textOf(text)
		}
		if err != nil {
			return nil, failf(exitUsage, "--etcd-password-file: %w", err)
		}
		cfg.Password = strings.TrimSpace(string(text))
	}
	c, err := clientv3.New(cfg)
	if err != nil {
		return nil, f.toEtcd().noAnswer(ctx, cfg.Endpoints, err)
	}
	return c, nil
}

// trivet returns a client of etcd for the cluster's nodes.
func (f *loadFlags) trivet(cmd *cobra.Command) (*clientv3.Client, context.Context, func(), error) {
	own, ctx, end, err := f.open(cmd, true)
	if err != nil {
		return nil, nil, nil, err
	}
	cluster, err := own.Cluster(ctx)
	if err != nil {
		end()
		return nil, nil, nil, err
	}
	cfg := clientv3.Config{DialTimeout: f.timeout, Token: f.token, TLS: f.tls, Logger: zap.NewNop()}
	for _, m := range cluster.Members {
		if m.Etcd != "" && m.Healthy {
			cfg.Endpoints = append(cfg.Endpoints, m.Etcd)
		}
	}
	if len(cfg.Endpoints) == 0 {
		end()
		return nil, nil, nil, failf(exitUsage, "no node of the cluster serves etcd's API: start them with --etcd HOST:PORT")
	}
	c, err := clientv3.New(cfg)
	if err != nil {
		end()
		return nil, nil, nil, err
	}
	return c, ctx, func() { c.Close(); end() }, nil
}

// route is how one of the two clusters is reached: its TLS, which may be nil, and the flags for that.
type route struct {
	tls              *tls.Config
	caFlag, certFlag string
}

func (f *loadFlags) toEtcd() route {
	return route{f.etcdConfig, "--etcd-ca", "--etcd-cert and --etcd-key"}
}
func (f *loadFlags) toTrivet() route { return route{f.tls, "--ca", "--client-cert and --client-key"} }

// reach returns the id of a cluster, or an error that says what to do.
func (f *loadFlags) reach(ctx context.Context, c *clientv3.Client, by route) (uint64, error) {
	one, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	r, err := c.Get(one, cmp.Or(f.prefix, "\x00"), clientv3.WithCountOnly()) // a user may read no more than the prefix
	if err != nil {
		return 0, by.noAnswer(ctx, c.Endpoints(), err)
	}
	return r.Header.ClusterId, nil
}

// noAnswer explains the error of a first call.
func (r route) noAnswer(ctx context.Context, endpoints []string, err error) error {
	where := strings.Join(endpoints, ", ")
	_, ofGRPC := status.FromError(err)
	switch {
	case errors.Is(err, rpctypes.ErrUserEmpty):
		return failf(exitUnserved, "%s asks who you are: use --etcd-user and --etcd-password-file", where)
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		return failf(exitUnserved, "%s: %w: use a user or token that may read all keys to be copied, or copy fewer with --prefix", where, err)
	case errors.Is(err, context.DeadlineExceeded), ofGRPC:
		if why := r.diagnose(ctx, endpoints[0]); why != "" {
			return failf(exitUnserved, "no answer from %s: %s", where, why)
		}
	}
	return failf(exitUnserved, "%s: %w", where, err)
}

// diagnoseTime is how long diagnose waits.
const diagnoseTime = 2 * time.Second

// diagnose returns why there is no etcd to talk to at an endpoint, "" if it finds nothing wrong. etcd's client tries again until its time
// is over, and then does not tell the cause. So this asks for etcd's version, over plain HTTP or HTTPS.
func (r route) diagnose(ctx context.Context, endpoint string) string {
	if !strings.Contains(endpoint, "://") && r.tls != nil {
		endpoint = "https://" + endpoint
	} else if !strings.Contains(endpoint, "://") {
		endpoint = "http://" + endpoint
	}
	ctx, cancel := context.WithTimeout(ctx, diagnoseTime)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(endpoint, "/")+"/version", nil)
	if err != nil || req.URL.Scheme != "http" && req.URL.Scheme != "https" { // etcd's client knows others, such as unix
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
			return "it answers with " + resp.Status + ": is an etcd there? With TLS, its URL begins with https://"
		}
		return "it answers with " + resp.Status + ": is an etcd there?"
	}
	return r.explainDial(req.URL, err)
}

// explainDial says what to do about the error of a request to an etcd.
func (r route) explainDial(u *url.URL, err error) string {
	var untrusted *tls.CertificateVerificationError
	var noTLS tls.RecordHeaderError
	var op *net.OpError
	switch {
	case errors.As(err, &untrusted):
		return untrusted.Err.Error() + ": give " + r.caFlag + " the CA of its certificate, and use a host name that is in it"
	case tlsconn.AsksForCertificate(err):
		return "it asks for a certificate of its CA for clients: use " + r.certFlag
	case errors.As(err, &noTLS):
		return "it speaks no TLS: its URL begins with http://"
	case errors.As(err, &op) && op.Op == "dial", errors.Is(err, context.DeadlineExceeded):
		return "is an etcd there? " + err.Error()
	case u.Scheme == "http":
		return "it closes the connection: with TLS, its URL begins with https://"
	}
	return "it closes the connection (" + err.Error() + "): without TLS, its URL begins with http://; with TLS it may want " + r.certFlag
}

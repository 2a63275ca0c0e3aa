package serve

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/httpapi"
	"trivet/internal/apijson"
	"trivet/internal/certs"
	"trivet/raftnode"
)

// This file obtains and loads the certificates of a secured member.

// securityFlags holds the security flags of serve.
type securityFlags struct {
	certs           string
	tlsCert, tlsKey string
	clientCA        string
	joinTokenFile   string
	auditLog        string
	auditPrefixes   []string
	// joinCertificate is the client certificate for join requests.
	joinCertificate connect.ClientCertificate
	// replacedCerts is set once this process has replaced stale certificates.
	replacedCerts bool
}

// check rejects invalid flag combinations.
func (f *securityFlags) check(insecure bool, joins bool) error {
	switch {
	case f.certs != "" && insecure:
		return errors.New("--certs and --insecure are mutually exclusive")
	case (f.tlsCert == "") != (f.tlsKey == ""):
		return errors.New("--tls-cert and --tls-key must be used together")
	case f.clientCA != "" && f.certs == "" && f.tlsCert == "":
		return errors.New("--client-ca requires --certs or --tls-cert")
	case f.joinTokenFile != "" && f.certs == "":
		return errors.New("--join-token-file requires --certs, the directory for the member's certificates")
	case f.joinTokenFile != "" && !joins:
		return errors.New("--join-token-file requires --join")
	}
	return nil
}

// scheme returns the URL scheme of the API.
func (f *securityFlags) scheme() string {
	if f.certs != "" || f.tlsCert != "" {
		return "https"
	}
	return "http"
}

// openCerts opens the certificate directory, first fetching it with the join token if it is missing.
// It returns nil for an unsecured member.
func (f *serveFlags) openCerts(ctx context.Context, access joinAccess, report func(why string)) (*certs.MemberDir, error) {
	if f.certs == "" {
		return nil, nil
	}
	switch missing := !certs.Exists(f.certs); {
	case missing && access.token == "" && len(f.join) > 0:
		return nil, fmt.Errorf("--join-token-file is missing: obtaining certificates for %s requires a token from trivet token join", f.certs)
	case missing && access.token != "":
		endpoints, err := access.endpoints(f.join)
		if err != nil {
			return nil, err
		}
		if err := f.fetchCerts(ctx, f.id, f.role.Value, f.hosts(&raftnode.Config{}), endpoints, access, report); err != nil {
			return nil, err
		}
	}
	certDir, err := certs.Open(f.certs, f.id)
	if err != nil {
		flag := "--certs"
		if variable := cli.EnvName("certs"); os.Getenv(variable) == f.certs { // name the variable, which is often set for client commands and not meant for serve
			flag += ", by " + variable
		}
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	return certDir, nil
}

// hosts returns the names and addresses that the API certificate must cover: those in the flags, and
// those that cfg advertises once the listeners are open.
func (f *serveFlags) hosts(cfg *raftnode.Config) []string {
	hosts := append([]string{"localhost", "127.0.0.1", "::1"}, f.allowHost...)
	for _, text := range []string{cfg.AdvertiseAPI, cfg.AdvertiseEtcd, f.advertiseAPI, f.advertiseEtcd} {
		if u, err := url.Parse(text); err == nil && u.Hostname() != "" {
			hosts = append(hosts, u.Hostname())
		}
	}
	for _, address := range []string{f.api, f.etcd, f.advertisePeer, f.peer, cfg.AdvertisePeer} {
		host, _, err := net.SplitHostPort(address)
		if ip := net.ParseIP(host); err == nil && host != "" && (ip == nil || !ip.IsUnspecified()) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// security holds the TLS and audit configuration. The zero value is unsecured.
type security struct {
	api       *tls.Config
	server    *certs.Server
	authority httpapi.Authority
	audit     *slog.Logger
	hosts     []string
	first     []byte // the hash of the first admin token
}

// certificate returns the source of the API's certificate, or nil for plain HTTP.
func (s security) certificate() httpapi.CertificateSource {
	if s.server == nil {
		return nil
	}
	return s.server
}

// secure loads the security configuration and sets up peer TLS in cfg.
func (f *serveFlags) secure(cfg *raftnode.Config, certDir *certs.MemberDir) (s security, err error) {
	s.hosts = f.hosts(cfg)
	if s.api, s.server, err = f.apiTLS(certDir, s.hosts); err != nil {
		return s, err
	}
	if certDir != nil {
		s.authority = authority{certDir}
		cfg.PeerTLS = &raftnode.PeerTLS{Certificate: certDir.Member, CA: certDir.CA.Cert}
		if certDir.CA.Key != nil {
			cfg.Sign = func(member string, request []byte) ([]byte, error) {
				return certDir.SignRequest(member, request, time.Now())
			}
		}
		if s.first, err = certDir.FirstToken(); err != nil {
			return s, fmt.Errorf("--certs: %w", err)
		}
	}
	return s, nil
}

// keepSecure renews and reloads certificates and adds admin tokens until ctx is done.
func (f *serveFlags) keepSecure(ctx context.Context, node *raftnode.Node, certDir *certs.MemberDir, s security, log *slog.Logger) {
	go adoptTokens(ctx, node, certDir, s.first, f.data, log, s.audit)
	if s.server != nil {
		go s.server.Follow(ctx, log)
	}
	if certDir != nil && certDir.CA.Key == nil {
		go f.warnOfMissingCAKey(ctx, node, log)
	}
	if certDir != nil && f.tlsCert == "" {
		if err := certs.CheckDates(s.server.Certificate().Leaf, time.Now()); err != nil {
			log.Warn("clients cannot connect until a voter renews this member's certificate; requesting renewal", "error", err)
		}
		go certDir.Keep(ctx, s.server, s.hosts, node.Certify, log)
	}
}

// warnOfMissingCAKey warns that this member has no CA key. With --role replica, it first polls until the member
// is no longer a replica, because a replica keeps that flag when it is promoted or recovered.
func (f *serveFlags) warnOfMissingCAKey(ctx context.Context, node *raftnode.Node, log *slog.Logger) {
	for f.role.Value == "replica" && node.Status().Role == "replica" {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
	log.Warn("this voter has no ca.key, so members cannot join through it: copy the file from another voter and restart", "certs", f.certs)
}

// apiTLS returns the API's TLS configuration and certificate source. Both are nil for plain HTTP.
func (f *securityFlags) apiTLS(certDir *certs.MemberDir, hosts []string) (*tls.Config, *certs.Server, error) {
	var server *certs.Server
	var err error
	switch {
	case f.tlsCert != "":
		if server, err = certs.NewServer(f.tlsCert, f.tlsKey); err != nil {
			return nil, nil, fmt.Errorf("--tls-cert, --tls-key: %w", err)
		}
	case certDir != nil:
		if server, err = certDir.API(hosts); err != nil {
			return nil, nil, fmt.Errorf("--certs: %w", err)
		}
	default:
		return nil, nil, nil
	}
	// Only a --tls-cert must be valid now. A member whose own certificate has expired must be able to start in
	// order to request renewal.
	if err := certs.CheckDates(server.Certificate().Leaf, time.Now()); err != nil && f.tlsCert != "" {
		return nil, nil, fmt.Errorf("%w: set the clock, or renew the certificate", err)
	}
	cfg := &tls.Config{GetCertificate: server.GetCertificate}
	if f.clientCA != "" {
		if cfg.ClientCAs, err = certs.ReadPool(f.clientCA); err != nil {
			return nil, nil, fmt.Errorf("--client-ca: %w", err)
		}
		cfg.ClientAuth = tls.RequireAndVerifyClientCert
	}
	return cfg, server, nil
}

// authority issues certificates to joining members.
type authority struct{ *certs.MemberDir }

func (a authority) Certificate() []byte { return a.CA.Cert.Raw }

func (a authority) Admit(r httpapi.AdmitRequest) (httpapi.Admission, error) {
	if a.CA.Key == nil {
		return httpapi.Admission{}, httpapi.ErrNoAuthority
	}
	member, api, err := a.MemberDir.Admit(r.ID, r.Member, r.API, time.Now())
	if err != nil || !r.Voter {
		return httpapi.Admission{Member: member, API: api}, err
	}
	key, err := x509.MarshalPKCS8PrivateKey(a.CA.Key)
	return httpapi.Admission{Member: member, API: api, CAKey: key}, err
}

// joinAccess holds the credentials of a joining member.
type joinAccess struct {
	token string
	// tls returns the TLS configuration for a host. If the field is nil, the system's CAs are trusted.
	tls func(host string) *tls.Config
	// certificate is presented to members with --client-ca, and may be nil. sendToAny loads it on demand,
	// because its files may be deleted once the member has joined.
	certificate      *tls.Certificate
	certificateFiles connect.ClientCertificate
}

// joinToken reads the join token, or returns the zero value if there is none. The token is single-use, so a
// member that has certificates tolerates a missing file. If its data directory is also initialized, it
// tolerates an unreadable or invalid file too.
func (f *serveFlags) joinToken(log *slog.Logger) (joinAccess, error) {
	if f.joinTokenFile == "" {
		return joinAccess{}, nil
	}
	access, err := f.readJoinToken(log)
	switch {
	case err == nil || !certs.Exists(f.certs):
		return access, err
	case errors.Is(err, fs.ErrNotExist):
	case connect.Exists(filepath.Join(f.data, "member.json")):
		log.Warn("ignoring an unusable join token, because the data directory is initialized", "error", err)
	default:
		return access, err
	}
	return joinAccess{}, nil
}

func (f *securityFlags) readJoinToken(log *slog.Logger) (joinAccess, error) {
	text, err := connect.ReadWord(f.joinTokenFile)
	if err != nil {
		return joinAccess{}, fmt.Errorf("--join-token-file: %w", err)
	}
	fingerprint, token, err := certs.ParseJoinToken(text)
	if err != nil {
		return joinAccess{}, fmt.Errorf("--join-token-file: %s: %w", f.joinTokenFile, err)
	}
	if warning := connect.PermissionWarning(f.joinTokenFile); warning != "" && !certs.Exists(f.certs) { // a used token is harmless
		log.Warn(warning)
	}
	return joinAccess{token: token, tls: func(host string) *tls.Config { return certs.Trust(fingerprint, host) }}, nil
}

// endpoints returns the --join URLs. With a token it forces HTTPS, to protect the secret.
func (a joinAccess) endpoints(typed []string) ([]string, error) {
	urls, err := connect.ParseEndpoints("--join", typed)
	if a.token != "" {
		for i, text := range urls {
			if rest, plain := strings.CutPrefix(text, "http://"); plain {
				urls[i] = "https://" + rest
			}
		}
	}
	return urls, err
}

// ask makes one attempt against one member, with the join credentials.
func (a joinAccess) ask(ctx context.Context, endpoint string, r client.JSONRequest, timeout time.Duration) ([]byte, *client.Error) {
	credentials := connect.Credentials{Token: a.token}
	if u, err := url.Parse(endpoint); err == nil && a.tls != nil {
		credentials.TLS = a.tls(u.Hostname())
	}
	credentials.SetClientCertificate(a.certificate)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return connect.NewRawClient(credentials).SendOnce(ctx, endpoint, r, timeout)
}

// fetchCerts creates a new member's certificate directory. It generates the keys locally, and has an existing
// member sign them.
func (f *securityFlags) fetchCerts(ctx context.Context, id, role string, hosts, urls []string, access joinAccess, report func(why string)) error {
	memberRequest, memberKey, err := certs.Request(id, nil)
	if err != nil {
		return err
	}
	apiRequest, apiKey, err := certs.Request(id, hosts)
	if err != nil {
		return err
	}
	body, err := json.Marshal(apijson.JoinRequest{ID: &id, Role: &role, Member: memberRequest, API: apiRequest})
	if err != nil {
		return err
	}
	response, err := sendToAny(ctx, urls, access, client.JSONRequest{Method: http.MethodPost, Path: "/v1/join", Body: body, Idempotent: true}, report)
	if err != nil {
		return err
	}
	var got apijson.Admission
	if err := json.Unmarshal(response, &got); err != nil {
		return errors.New("--join: bad_response: not a Trivet response")
	}
	var admission certs.Admission
	for _, cert := range []struct {
		der  []byte
		into **x509.Certificate
	}{{got.CA, &admission.CA}, {got.Member, &admission.Member}, {got.API, &admission.API}} {
		if *cert.into, err = x509.ParseCertificate(cert.der); err != nil {
			return fmt.Errorf("--join: bad_response: %w", err)
		}
	}
	if len(got.CAKey) > 0 {
		key, err := x509.ParsePKCS8PrivateKey(got.CAKey)
		if err != nil {
			return fmt.Errorf("--join: bad_response: %w", err)
		}
		admission.CAKey, _ = key.(crypto.Signer)
	}
	return certs.CreateAdmitted(f.certs, id, admission, memberKey, apiKey)
}

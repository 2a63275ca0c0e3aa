package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// CertsDir returns the directory that CreateCerts creates for a member ID, or for "admin".
func (c *Cluster) CertsDir(name string) string { return filepath.Join(c.cfg.Dir, "certs", name) }

// CreateCerts runs `trivet cert init` for all members. It does not set Member.Certs.
func (c *Cluster) CreateCerts() error {
	args := []string{"cert", "init", "--dir", c.CertsDir("")}
	for _, m := range c.Members() {
		hosts := m.API
		if c.cfg.Root {
			hosts = fmt.Sprint(c.root.addr[m.ID], ",127.0.0.1")
		}
		args = append(args, m.ID+"="+hosts)
	}
	if out, err := exec.Command(c.cfg.Binary, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("creating certificates: %w: %s", err, out)
	}
	return nil
}

// Credentials reads the CA and the token in AdminDir.
func (c *Cluster) Credentials() (_ *tls.Config, token string, _ error) {
	ca, caErr := os.ReadFile(filepath.Join(c.AdminDir, "ca.crt"))
	text, err := os.ReadFile(filepath.Join(c.AdminDir, "token"))
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	return config, strings.TrimSpace(string(text)), errors.Join(caErr, err)
}

// Get returns the body of a response from the member's API, and also an error unless the status is 200.
// With TLS it uses Cluster.Credentials.
func (m *Member) Get(ctx context.Context, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, m.URL()+path, nil)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{DisableKeepAlives: true}
	if req.URL.Scheme == "https" {
		var token string
		if transport.TLSClientConfig, token, err = m.cluster.Credentials(); err != nil {
			return nil, err
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("member %s: %w", m.ID, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("member %s: GET %s: %s: %s", m.ID, path, resp.Status, body)
	}
	return body, err
}

// AwaitOK waits until a started member responds to path with status 200. It fails if the member exits.
func (m *Member) AwaitOK(ctx context.Context, path string) error {
	return m.Process().Await(ctx, func() error {
		_, err := m.Get(ctx, path)
		return err
	})
}

// AwaitReady waits until a started member is ready. It fails if the member exits.
func (m *Member) AwaitReady(ctx context.Context) error { return m.AwaitOK(ctx, "/readyz") }

// AwaitLeader waits until exactly one member reports that it leads. It ignores members that do not respond.
func (c *Cluster) AwaitLeader(ctx context.Context) (*Member, error) {
	for start := time.Now(); ; {
		timeout := 2*time.Second + time.Since(start) // a silent member may be paused, or only slow
		var leaders []*Member
		var failures error
		for _, m := range c.Members() {
			if leads, err := m.leads(ctx, timeout); leads {
				leaders = append(leaders, m)
			} else {
				failures = errors.Join(failures, err)
			}
		}
		if len(leaders) == 1 {
			return leaders[0], nil
		}
		select {
		case <-ctx.Done():
			return nil, errors.Join(fmt.Errorf("no single leader: %w", ctx.Err()), failures)
		case <-time.After(pollInterval):
		}
	}
}

func (m *Member) leads(ctx context.Context, timeout time.Duration) (bool, error) {
	if !m.Running() {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var status struct{ Role string }
	body, err := m.Get(ctx, "/v1/status")
	if err == nil {
		err = json.Unmarshal(body, &status)
	}
	return status.Role == "leader", err
}

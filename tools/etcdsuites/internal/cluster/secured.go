package cluster

import (
	"context"
	"crypto/x509/pkix"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// clientName is the common name of the client certificate.
const clientName = "etcd-client"

func (c *Cluster) clientCA() string { return filepath.Join(c.cfg.Dir, caFile) }

func (c *Cluster) createCertificates() (err error) {
	c.Credentials, err = NewCredentials(c.cfg.Dir, pkix.Name{CommonName: clientName})
	if err != nil || c.cfg.System == "etcd" {
		return err
	}
	return c.Credentials.trust(filepath.Join(c.harness.AdminDir, caFile))
}

// bindCertificate retries until the cluster has bootstrapped. Compaction needs admin permission.
func (c *Cluster) bindCertificate(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	return c.members[0].Process().Await(ctx, func() error {
		return run(c.Admin(ctx, "token", "create", clientName, "--certificate", "CN="+clientName, "--admin"))
	})
}

// Admin returns a trivet command that runs with the admin token of a secured cluster.
func (c *Cluster) Admin(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, c.cfg.Trivet, args...)
	cmd.Env = []string{"TRIVET_CERTS=" + c.harness.AdminDir, "TRIVET_CLIENT_CERT=" + c.Credentials.Cert, "TRIVET_CLIENT_KEY=" + c.Credentials.Key}
	return cmd
}

// URLs returns the comma-separated URLs of a secured cluster's etcd API.
func (c *Cluster) URLs() string { return "https://" + strings.Join(c.Endpoints(), ",https://") }

func run(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w: %s", cmd, err, out)
	}
	return nil
}

package kube

import (
	"context"
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"trivet/etcdsuites/internal/cluster"
	"trivet/internal/testing/testports"
	harness "trivet/jepsen-lite/cluster"
)

// ControlPlane is one API server and one controller manager. One goroutine starts and stops them.
type ControlPlane struct {
	bin, dir    string
	address     string              // HOST:PORT of the API server
	credentials cluster.Credentials // of the API server and all its clients
	client      *http.Client
	releasePort func()

	apiServer, controllers *harness.Process
}

const kubeconfig = `apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: test, user: {client-certificate: %q, client-key: %q}}]
`

// Start runs the binaries in bin, or on PATH if bin is empty, against a secured store. Logs go to dir.
func Start(ctx context.Context, bin, dir string, store *cluster.Cluster) (*ControlPlane, error) {
	port, releasePort, err := testports.Reserve()
	if err != nil {
		return nil, err
	}
	own, err := cluster.NewCredentials(dir, pkix.Name{CommonName: "admin", Organization: []string{"system:masters"}})
	if err != nil {
		return nil, err
	}
	c := &ControlPlane{bin: bin, dir: dir, address: fmt.Sprint("127.0.0.1:", port), releasePort: releasePort, credentials: own,
		client: &http.Client{Transport: &http.Transport{TLSClientConfig: own.TLS, ForceAttemptHTTP2: true}}}
	config := filepath.Join(dir, "kubeconfig")
	if err := os.WriteFile(config, fmt.Appendf(nil, kubeconfig, "https://"+c.address, own.CA, own.Cert, own.Key), 0o600); err != nil {
		return nil, err
	}
	if err := c.StartAPIServer(ctx, store); err != nil {
		return nil, err
	}
	// With leader election it would exit during the migration. Without, it keeps the resource versions
	// that it got from etcd, which is the harder case.
	c.controllers, err = c.start("kube-controller-manager", "--kubeconfig", config, "--leader-elect=false", "--secure-port=0",
		"--flex-volume-plugin-dir", filepath.Join(dir, "plugins"))
	if err != nil {
		c.KillAPIServer()
		return nil, err
	}
	return c, nil
}

func (c *ControlPlane) start(program string, args ...string) (*harness.Process, error) {
	return harness.StartProcess(exec.Command(filepath.Join(c.bin, program), args...), filepath.Join(c.dir, program+".log"))
}

// StartAPIServer starts the API server after KillAPIServer, and waits until it is ready.
func (c *ControlPlane) StartAPIServer(ctx context.Context, store *cluster.Cluster) error {
	host, port, _ := strings.Cut(c.address, ":")
	own, etcd := c.credentials, store.Credentials
	p, err := c.start("kube-apiserver",
		"--etcd-servers", store.URLs(), "--etcd-cafile", etcd.CA, "--etcd-certfile", etcd.Cert, "--etcd-keyfile", etcd.Key,
		"--etcd-compaction-interval=30s", // so that compactions happen during the faults
		"--bind-address", host, "--advertise-address", host, "--secure-port", port, "--endpoint-reconciler-type=none",
		"--tls-cert-file", own.Cert, "--tls-private-key-file", own.Key, "--client-ca-file", own.CA, "--authorization-mode=RBAC",
		"--service-account-key-file", own.Key, "--service-account-signing-key-file", own.Key, "--service-account-issuer", "https://"+c.address,
		"--service-cluster-ip-range=10.96.0.0/24")
	if err != nil {
		return err
	}
	c.apiServer = p
	ctx, cancel := context.WithTimeout(ctx, convergeTimeout)
	defer cancel()
	if err = p.Await(ctx, func() error { return c.call(ctx, http.MethodGet, "/readyz", "", nil) }); err != nil {
		p.Kill()
	}
	return err
}

// KillAPIServer kills the API server. Its clients keep running.
func (c *ControlPlane) KillAPIServer() { c.apiServer.Kill() }

// Close kills both processes.
func (c *ControlPlane) Close() {
	c.controllers.Kill()
	c.apiServer.Kill()
	c.releasePort()
}

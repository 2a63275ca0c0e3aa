package cluster

import (
	"encoding/json"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	harness "trivet/jepsen-lite/cluster"
)

// etcdMemberEnv has the configuration of a member of etcd, in the environment of the
// process that is to be one.
const etcdMemberEnv = "TRIVET_ETCDSUITES_MEMBER"

// etcdMember is that configuration. Everything else is etcd's default.
type etcdMember struct {
	Name, Dir                string
	Client, Peer, Advertised url.URL
	CA, Cert, Key            string // files; empty without TLS
	InitialCluster           string
	ProgressInterval         time.Duration
	QuotaBytes               int64
	AuthToken                string
}

// configureEtcd makes a member run etcd instead of Trivet.
func (c *Cluster) configureEtcd(m *harness.Member) error {
	cfg, credentials := c.cfg, c.Credentials
	self, err := os.Executable()
	if err != nil {
		return err
	}
	client := url.URL{Scheme: "http", Host: endpoint(m)}
	if cfg.Secured {
		client.Scheme = "https"
	}
	text, err := json.Marshal(etcdMember{
		Name: m.ID, Dir: m.Data, Client: client,
		Peer: url.URL{Scheme: "http", Host: m.Peer}, Advertised: url.URL{Scheme: "http", Host: m.Advertised},
		CA: credentials.CA, Cert: credentials.Cert, Key: credentials.Key,
		InitialCluster:   strings.ReplaceAll(harness.InitialCluster(c.members...)[1], "=", "=http://"),
		ProgressInterval: cfg.ProgressInterval, QuotaBytes: cfg.QuotaBytes, AuthToken: cfg.AuthToken,
	})
	m.Command = func() *exec.Cmd {
		cmd := exec.Command(self)
		cmd.Env = append(os.Environ(), etcdMemberEnv+"="+string(text))
		return cmd
	}
	return err
}

func runEtcdMember(text string) error {
	var m etcdMember
	if err := json.Unmarshal([]byte(text), &m); err != nil {
		return err
	}
	cfg := embed.NewConfig()
	cfg.Name, cfg.Dir, cfg.InitialCluster = m.Name, m.Dir, m.InitialCluster
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = []url.URL{m.Client}, []url.URL{m.Client}
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = []url.URL{m.Peer}, []url.URL{m.Advertised}
	info := &cfg.ClientTLSInfo
	info.TrustedCAFile, info.CertFile, info.KeyFile, info.ClientCertAuth = m.CA, m.Cert, m.Key, m.CA != ""
	cfg.LogLevel = "error"
	// Nothing here outlives a crash of the machine. Members are only killed.
	cfg.UnsafeNoFsync = true
	if m.ProgressInterval != 0 {
		cfg.WatchProgressNotifyInterval = m.ProgressInterval
	}
	if m.QuotaBytes != 0 {
		cfg.QuotaBackendBytes = m.QuotaBytes
	}
	if m.AuthToken != "" {
		cfg.AuthToken = m.AuthToken
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		return err
	}
	select {
	case err := <-e.Err():
		return err
	case <-stop:
		e.Close()
		return nil
	}
}

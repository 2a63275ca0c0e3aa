package cluster

import (
	"encoding/json"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
)

// etcdMemberEnv has the configuration of a member of etcd, in the environment of the
// process that is to be one.
const etcdMemberEnv = "TRIVET_ETCDSUITES_MEMBER"

// etcdMember is that configuration. Everything else is etcd's default.
type etcdMember struct {
	Name, Dir        string
	Client, Peer     string // URLs
	InitialCluster   string
	ProgressInterval time.Duration
	QuotaBytes       int64
	AuthToken        string
}

func etcdCommand(cfg Config, m member, peers []string) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(etcdMember{
		Name: m.name, Dir: m.data, Client: "http://" + m.endpoint, Peer: "http://" + m.peer,
		InitialCluster:   strings.ReplaceAll(strings.Join(peers, ","), "=", "=http://"),
		ProgressInterval: cfg.ProgressInterval, QuotaBytes: cfg.QuotaBytes, AuthToken: cfg.AuthToken,
	})
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), etcdMemberEnv+"="+string(text))
	return cmd, err
}

func runEtcdMember(text string) error {
	var m etcdMember
	if err := json.Unmarshal([]byte(text), &m); err != nil {
		return err
	}
	client, err := url.Parse(m.Client)
	if err != nil {
		return err
	}
	peer, err := url.Parse(m.Peer)
	if err != nil {
		return err
	}
	cfg := embed.NewConfig()
	cfg.Name, cfg.Dir, cfg.InitialCluster = m.Name, m.Dir, m.InitialCluster
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = []url.URL{*client}, []url.URL{*client}
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = []url.URL{*peer}, []url.URL{*peer}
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
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		return err
	}
	return <-e.Err()
}

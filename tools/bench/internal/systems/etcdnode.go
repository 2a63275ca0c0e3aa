package systems

import (
	"encoding/json"
	"log"
	"net/url"
	"os"

	"go.etcd.io/etcd/server/v3/embed"
)

// etcdNodeEnv holds an etcdNode as JSON.
const etcdNodeEnv = "TRIVET_BENCH_ETCD_NODE"

type etcdNode struct {
	Name, Dir, InitialCluster   string
	Client, Peer, AdvertisePeer string // HOST:PORT
}

// RunIfNode runs an etcd member and never returns, if Etcd.Start started this process. Call it first
// in main or TestMain.
func RunIfNode() {
	text, ok := os.LookupEnv(etcdNodeEnv)
	if !ok {
		return
	}
	var n etcdNode
	if err := json.Unmarshal([]byte(text), &n); err != nil {
		log.Fatal(err)
	}
	urls := func(host string) []url.URL { return []url.URL{{Scheme: "http", Host: host}} }
	cfg := embed.NewConfig()
	cfg.Name, cfg.Dir, cfg.InitialCluster = n.Name, n.Dir, n.InitialCluster
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = urls(n.Client), urls(n.Client)
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = urls(n.Peer), urls(n.AdvertisePeer)
	cfg.LogLevel = "error"
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(<-e.Err())
}

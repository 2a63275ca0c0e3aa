package serve

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/raftnode"
)

func TestCertificateCoversEveryAdvertisedHost(t *testing.T) {
	f := &serveFlags{api: ":7071", peer: "0.0.0.0:7171", etcd: "10.0.0.1:2379", allowHost: []string{"balancer.test"}}
	hosts := f.hosts(&raftnode.Config{AdvertiseAPI: "https://api.test:7071", AdvertiseEtcd: "https://etcd.test:2379", AdvertisePeer: "peer.test:7171"})
	require.ElementsMatch(t, []string{"localhost", "127.0.0.1", "::1", "10.0.0.1", "balancer.test", "api.test", "etcd.test", "peer.test"}, hosts)
}

package raftnode

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/certs"
	"trivet/raftnode/internal/raftconf"
)

// A member that requires TLS does not start without its certificate, since no peer would accept it.
func TestOpenRefusesASecuredMembersDataDirectoryWithoutPeerTLS(t *testing.T) {
	made := newTestCerts(t)
	cfg := Config{
		ID: "n1", DataDir: t.TempDir(), PeerAddr: "127.0.0.1:0", AdvertisePeer: "127.0.0.1:1", Logger: testLog(t),
		InitialCluster: []Peer{{ID: "n1", Addr: "127.0.0.1:1"}}, PeerTLS: made.of("n1"),
	}
	n, err := Open(cfg)
	require.NoError(t, err)
	require.NoError(t, n.Close(t.Context()))
	require.True(t, identityIn(t, cfg.DataDir).TLSOnly)
	without := cfg
	without.PeerTLS = nil
	_, err = Open(without)
	require.EqualError(t, err, "member n1 requires TLS, according to its data directory "+cfg.DataDir+": start it with --certs")
	n, err = Open(cfg)
	require.NoError(t, err)
	require.NoError(t, n.Close(t.Context()))
}

// Open reports what is wrong with a certificate.
func TestOpenNamesAWrongCertificate(t *testing.T) {
	made, others := newTestCerts(t), newTestCerts(t)
	mixed := *made.of("n1")
	mixed.CA = others.ca.Cert
	for _, row := range []struct {
		name, want string
		tls        *PeerTLS
	}{
		{"another member's", "member n1 presented the certificate of member n2: start it with the --certs directory of n1", made.of("n2")},
		{"another CA's", "the certificate of member n1 was signed by another CA: start it with a --certs directory issued by this cluster's CA", &mixed},
		{"none", "the peer TLS configuration is incomplete: it requires a certificate, its private key and the CA certificate", &PeerTLS{}},
	} {
		t.Run(row.name, func(t *testing.T) {
			_, err := Open(Config{ID: "n1", DataDir: filepath.Join(t.TempDir(), "data"), PeerTLS: row.tls})
			require.EqualError(t, err, row.want)
		})
	}
}

// PeerTLS accepts the directories that trivet cert init creates.
func TestMembersFormAClusterWithCertificatesFromCertInit(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	require.NoError(t, certs.Init(dir, []certs.Host{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}, time.Now()))
	nodes := realCluster(t, 3, func(c *Config) {
		f, err := certs.Open(filepath.Join(dir, c.ID), c.ID)
		require.NoError(t, err)
		c.PeerTLS = &PeerTLS{Certificate: f.Member, CA: f.CA.Cert}
	})
	require.Nil(t, simPut(nodes[0], "k", "v", 20*time.Second))
	for _, n := range nodes {
		v, err := simGet(n, "k", 20*time.Second)
		require.NoError(t, err)
		require.Equal(t, "v", v)
	}
}

// If all certificates are lost, a recovered cluster takes new ones.
func TestARecoveredClusterTakesNewCertificates(t *testing.T) {
	peers := []Peer{{ID: "n1", Addr: "127.0.0.1:1"}}
	cfg := Config{
		ID: "n1", DataDir: t.TempDir(), PeerAddr: "127.0.0.1:0", AdvertisePeer: "127.0.0.1:1", Logger: testLog(t),
		InitialCluster: peers, PeerTLS: newTestCerts(t).of("n1"),
	}
	pinned := func() *Node {
		n, err := Open(cfg)
		require.NoError(t, err)
		for raftconf.PinOf(n.configuration().Servers[0]) != cfg.PeerTLS.key() {
			_, _, changed := n.confs.Now()
			select {
			case <-changed:
			case <-n.Failed():
				require.NoError(t, n.Err())
			}
		}
		return n
	}
	n := pinned()
	require.Nil(t, simPut(n, "k", "v", 20*time.Second))
	require.NoError(t, n.Close(t.Context()))

	cfg.PeerTLS = newTestCerts(t).of("n1")
	n, err := Open(cfg)
	require.NoError(t, err)
	<-n.Failed()
	require.EqualError(t, n.Err(), "member n1 presented a key that differs from its pinned key: start n1 with its original --certs directory, or remove it and add it again")
	n.Close(t.Context())

	_, err = Recover(cfg.DataDir, peers, testLog(t), func(Recovery) error { return nil })
	require.NoError(t, err)
	n = pinned()
	v, err := simGet(n, "k", 20*time.Second)
	require.NoError(t, err)
	require.Equal(t, "v", v)
	require.NoError(t, n.Close(t.Context()))
}

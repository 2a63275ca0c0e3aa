package raftnode

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"net/url"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/certs"
	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/memnet"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
	"trivet/store"
)

// testCerts makes certificates for members, each once.
type testCerts struct {
	t  testing.TB
	ca *certs.Authority

	mu   sync.Mutex
	made map[string]*PeerTLS
}

func newTestCerts(t testing.TB) *testCerts {
	ca, err := certs.NewAuthority(time.Now())
	require.NoError(t, err)
	return &testCerts{t: t, ca: ca, made: map[string]*PeerTLS{}}
}

func (c *testCerts) of(id string) *PeerTLS {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.made[id] == nil {
		c.made[id] = c.another(id)
	}
	return c.made[id]
}

// another makes a new certificate with a new key.
func (c *testCerts) another(id string) *PeerTLS {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(c.t, err)
	cert, err := c.ca.SignMember(id, key.Public(), time.Now())
	require.NoError(c.t, err)
	return &PeerTLS{Certificate: tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}, CA: c.ca.Cert}
}

// until makes a certificate that expires at the given time.
func (c *testCerts) until(id string, end time.Time) *PeerTLS {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(c.t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), URIs: []*url.URL{certs.MemberName(id)}, NotBefore: time.Now(), NotAfter: end}
	der, err := x509.CreateCertificate(rand.Reader, template, c.ca.Cert, key.Public(), c.ca.Key)
	require.NoError(c.t, err)
	with := &PeerTLS{Certificate: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, CA: c.ca.Cert}
	require.NoError(c.t, with.check(id))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.made[id] = with
	return with
}

// forget makes the next call of of issue a new certificate for a member.
func (c *testCerts) forget(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.made, id)
}

// forAll gives all members certificates, and then applies change. TRIVET_SIM_TLS=1 does so for all simulations.
func (c *testCerts) forAll(change func(*Config)) func(*Config) {
	return func(cfg *Config) {
		secureConfig(c.t, cfg, c.of(cfg.ID))
		if change != nil {
			change(cfg)
		}
	}
}

// skipUnderTLS is for simulations that have certificates of their own, and for those that tell streams apart by
// their first byte (memnet.Net.Reset).
func skipUnderTLS(t *testing.T) {
	if os.Getenv("TRIVET_SIM_TLS") != "" {
		t.Skip("it is about connections without TLS, or has its own")
	}
}

// secureConfig gives a member a certificate, or none if with is nil. A new directory then requires TLS, as with
// datadir.Open.
func secureConfig(t testing.TB, c *Config, with *PeerTLS) {
	c.PeerTLS = with
	if c.storage.Fresh && with != nil {
		require.NoError(t, c.storage.SetTLSOnly())
		c.storage.TLSOnly.Store(true)
	}
}

// securedSim is a cluster whose members can use TLS.
type securedSim struct {
	*sim
	certs *testCerts
	mu    sync.Mutex
	with  map[string]*PeerTLS // what each member is started with
}

// secure starts or restarts a member with its certificate.
func (s *securedSim) secure(id string) {
	s.use(id, s.certs.of(id))
	if s.node(id) != nil {
		s.crash(id)
		s.start(id)
	}
}

func (s *securedSim) use(id string, t *PeerTLS) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.with[id] = t
}

// runSecuredSim runs f with a cluster that was bootstrapped with or without certificates.
func runSecuredSim(t *testing.T, members, more int, secured bool, change func(*Config), f func(s *securedSim)) {
	t.Helper()
	skipUnderTLS(t)
	s := &securedSim{certs: newTestCerts(t), with: map[string]*PeerTLS{}}
	if secured {
		for _, id := range []string{"n1", "n2", "n3", "n4", "n5"} {
			s.with[id] = s.certs.of(id)
		}
	}
	runSimWith(t, members, more, func(c *Config) {
		s.mu.Lock()
		with := s.with[c.ID]
		s.mu.Unlock()
		secureConfig(t, c, with)
		if change != nil {
			change(c)
		}
	}, func(sim *sim) {
		s.sim = sim
		f(s)
	})
}

// awaitKeys waits until all members that run with a certificate are pinned, after which an idle cluster writes
// nothing.
func (s *sim) awaitKeys() {
	s.t.Helper()
	for range 10_000 {
		missing := false
		conf, _, _ := s.leader().confs.Now()
		for _, n := range s.up() {
			server, there := raftconf.ServerOf(conf, n.ID())
			missing = missing || there && n.cfg.PeerTLS != nil && n.Err() == nil && raftconf.PinOf(server) != n.cfg.PeerTLS.key()
		}
		if !missing {
			return
		}
		time.Sleep(5 * time.Millisecond) // virtual
	}
	s.t.Fatal("the configuration lacks the keys of members in 50 seconds")
}

// awaitPins waits until the configuration has the keys of the given number of members.
func (s *sim) awaitPins(members int) {
	s.t.Helper()
	pins := 0
	for range 10_000 {
		pins = 0
		conf, _, _ := s.leader().confs.Now()
		for _, server := range conf.Servers {
			if raftconf.PinOf(server) != "" {
				pins++
			}
		}
		if pins == members {
			return
		}
		time.Sleep(5 * time.Millisecond) // virtual
	}
	s.t.Fatalf("the configuration has %d keys in 50 seconds, not %d", pins, members)
}

// requirePins checks that the keys in the configuration are those of the members.
func (s *securedSim) requirePins() {
	s.t.Helper()
	conf, _, _ := s.leader().confs.Now()
	for _, server := range conf.Servers {
		require.Equal(s.t, s.certs.of(string(server.ID)).key(), raftconf.PinOf(server))
	}
}

// requireTLS checks that all connections between members are under TLS.
func (s *securedSim) requireTLS() {
	s.t.Helper()
	for _, n := range s.up() {
		for _, c := range n.port.Connections() {
			if c.Met {
				require.Equal(s.t, s.certs.of(c.ID).key(), c.Key, "between %s and %s", c.ID, n.ID())
			}
		}
	}
}

// A new cluster whose members have certificates never uses anything but TLS, and pins each member's key.
func TestSimSecuredClusterBootstrapsOverTLSAndPinsMemberKeys(t *testing.T) {
	runSecuredSim(t, 3, 0, true, nil, func(s *securedSim) {
		s.leader()
		s.requireTLS()
		s.awaitLevel(s.leader(), store.Level)
		s.awaitPins(3)
		s.converge()
		s.requireTLS()
	})
}

// liar is a caller that claims any incarnation and configuration.
type liar struct {
	incarnation string
	claim       uint64
}

func (l liar) Distrusts(peer.Conn) string                  { return "" }
func (l liar) Admit(*trivetpb.Hello, *trivetpb.HelloReply) {}
func (l liar) StillAuthorized(peer.Conn) bool              { return true }
func (l liar) Introduce(_ string, h *trivetpb.Hello) func(*trivetpb.HelloReply) error {
	h.Incarnation, h.ConfigIndex, h.Level = l.incarnation, l.claim, store.Level
	return func(*trivetpb.HelloReply) error { return nil }
}

// call connects to a member under the given ID, and returns why it is refused.
func (s *securedSim) call(to, as string, with *PeerTLS, says liar) error {
	p := peer.NewPort(s.net.Listen("stranger"), s.up()[0].ClusterID(), as, testLog(s.t))
	defer p.Close()
	p.Address = func(string) (string, error) { return memnet.Addr(to), nil }
	p.DialTo = func(ctx context.Context, address string) (net.Conn, error) {
		return s.net.Dial(ctx, "stranger", address)
	}
	p.Members = says
	if with != nil {
		p.TLS = &peer.TLS{Certificate: with.Certificate, CA: with.CA}
	}
	ctx, cancel := within(5 * time.Second)
	defer cancel()
	_, err := p.Dial(ctx, peer.StreamRaft, to)
	return err
}

// late is a configuration index that no member has reached.
const late = 1 << 40

// A certificate of the CA alone admits nobody, whatever the caller claims, and each refusal names a remedy.
func TestSimNonMembersAreRefusedDespiteACertificate(t *testing.T) {
	runSecuredSim(t, 3, 0, true, nil, func(s *securedSim) {
		s.converge()
		incarnation := s.members["n2"].disk.incarnation
		elsewhere := newTestCerts(t)
		for _, row := range []struct {
			name, as string
			with     *PeerTLS
			says     liar
			want     string
		}{
			{"no TLS", "n2", nil, liar{incarnation, late}, "member n1 requires TLS, and member n2 does not use it: start n2 with --certs"},
			{"no TLS, unknown", "n4", nil, liar{"f", late}, "start n4 with --certs"},
			{"another CA", "n4", elsewhere.of("n4"), liar{"f", late}, "the certificate of member n4 was signed by another CA: start it with a --certs directory issued by this cluster's CA"},
			{"another member's certificate", "n4", s.certs.of("n3"), liar{"f", late}, "member n4 presented the certificate of member n3: start it with the --certs directory of n4"},
			{"another key", "n2", s.certs.another("n2"), liar{incarnation, 1}, "member n2 presented a key that differs from its pinned key: start n2 with its original --certs directory, or remove it and add it again"},
			{"another key, and a lie", "n2", s.certs.another("n2"), liar{incarnation, late}, "member n1 does not know member n2 yet"},
			{"no member", "n4", s.certs.of("n4"), liar{"f", 0}, "n4 is not a member of the cluster as of log entry"},
			{"no member, and a lie", "n4", s.certs.of("n4"), liar{"f", late}, "member n1 does not know member n4 yet and is checking with its peers; will retry"},
		} {
			for range 3 { // even after the member has asked its peers
				require.ErrorContains(t, s.call("n1", row.as, row.with, row.says), row.want, row.name)
				time.Sleep(200 * time.Millisecond) // virtual
			}
		}
		require.NoError(t, s.call("n1", "n2", s.certs.of("n2"), liar{incarnation, 1}), "the way to call works")
		s.converge()
	})
}

// A member's key is pinned for as long as it is a member, and all peers refuse it after its removal.
func TestSimMemberKeysArePinnedOnJoinAndRefusedAfterRemoval(t *testing.T) {
	runSecuredSim(t, 3, 1, true, nil, func(s *securedSim) {
		leader := s.leader()
		s.converge()
		s.join("n4", leader, false)
		s.awaitRole("n4", "voter")
		s.awaitPins(4)
		s.requirePins()
		s.converge()

		gone, incarnation := s.node("n4"), s.members["n4"].disk.incarnation
		ctx, cancel := within(30 * time.Second)
		defer cancel()
		_, err := s.leader().RemoveMember(ctx, "n4")
		require.NoError(t, err)
		require.ErrorIs(t, s.awaitFailure(gone), ErrRemoved)
		s.crash("n4")
		s.awaitRole("n4", "")
		for _, id := range s.first {
			require.ErrorContains(t, s.call(id, "n4", s.certs.of("n4"), liar{incarnation, late}), "does not know member n4")
		}

		// It returns as a new member, whose new key is pinned when it is added.
		s.wipe("n4")
		s.certs.forget("n4")
		s.use("n4", s.certs.of("n4"))
		c, err := s.leader().AddMember(ctx, NewMember{
			ID: "n4", Peer: s.members["n4"].at, Replica: true, Incarnation: s.members["n4"].disk.incarnation, Key: s.certs.of("n4").key(),
		})
		require.NoError(t, err)
		require.True(t, c.Changed)
		s.awaitPins(4)
		s.requirePins()
		s.join("n4", s.leader(), false)
		s.awaitRole("n4", "voter")
		s.converge()
		s.requireTLS()
	})
}

// A member that was down votes for one that it does not know, once another member has vouched for it.
func TestSimMemberVotesForAnUnknownPeerThatAnotherVouchesFor(t *testing.T) {
	runSecuredSim(t, 3, 1, true, nil, func(s *securedSim) { voteForAnUnknownMember(t, s.sim) })
}

// Validity periods are ignored: a member, and then the whole cluster, returns after a year with expired
// certificates.
func TestSimMembersReturnWithExpiredCertificates(t *testing.T) {
	runSecuredSim(t, 3, 0, true, nil, func(s *securedSim) {
		for _, id := range s.first {
			s.wipe(id)
			s.use(id, s.certs.until(id, time.Now().Add(time.Hour)))
		}
		for _, id := range s.first {
			s.start(id)
		}
		s.converge()
		s.awaitPins(3)
		for _, id := range s.first {
			s.crash(id)
		}
		s.allow(366*24*time.Hour + time.Minute)
		time.Sleep(366 * 24 * time.Hour) // virtual
		for _, id := range s.first {
			s.start(id)
		}
		s.converge()
		s.requireTLS()
	})
}

// A member that was away gets a snapshot under TLS.
func TestSimFollowerCatchesUpFromASnapshotOverTLS(t *testing.T) {
	longtest.Skip(t)
	runSecuredSim(t, 3, 0, true, func(c *Config) { c.SnapshotBytes = 4 << 10 }, func(s *securedSim) {
		s.converge()
		away := s.followers()[0].ID()
		s.crash(away)
		for i := range 100 {
			require.Nil(t, simPut(s.leader(), "k"+strconv.Itoa(i%10), string(make([]byte, 40<<10)), time.Second))
		}
		require.True(t, simCompacted(s.leader()), "the scenario: the log was compacted")
		s.start(away)
		s.converge()
		require.Positive(t, s.node(away).Stats().SnapshotsRestored)
		s.requireTLS()
	})
}

// Members with and without TLS cannot connect, and both name a remedy.
func TestSimTLSMismatchBetweenMembersIsReportedWithARemedy(t *testing.T) {
	runSecuredSim(t, 3, 0, false, nil, func(s *securedSim) {
		for _, id := range s.first {
			s.wipe(id)
		}
		s.use("n1", s.certs.of("n1"))
		s.use("n2", s.certs.of("n2"))
		for _, id := range s.first {
			s.start(id)
		}
		time.Sleep(5 * time.Second) // virtual
		require.Contains(t, s.node("n1").Ready(0), "member n1 requires TLS, and member n3 does not use it: start n3 with --certs")
		require.Contains(t, s.node("n3").Ready(0), "member n1 rejected the connection: member n1 requires TLS, and member n3 does not use it: start n3 with --certs")
		s.crash("n3")
		s.wipe("n3")
		s.secure("n3")
		s.start("n3")
		s.converge()
	})
}

// A replica gets its API certificate from a member with the CA's key, and only over TLS.
func TestSimPeerWithTheCAKeySignsCertificatesOnlyOverTLS(t *testing.T) {
	var refuse atomic.Bool
	sign := func(c *Config) {
		if c.ID != "n1" {
			c.Sign = func(member string, request []byte) ([]byte, error) {
				if refuse.Load() {
					return nil, errors.New("other names than its own")
				}
				return append([]byte(member+" by "+c.ID+": "), request...), nil
			}
		}
	}
	runSecuredSim(t, 3, 0, true, sign, func(s *securedSim) {
		s.converge()
		ctx, cancel := within(10 * time.Second)
		defer cancel()
		got, err := s.node("n1").Certify(ctx, []byte("request"))
		require.NoError(t, err)
		require.Equal(t, "n1 by n2: request", string(got))
		got, err = s.node("n2").Certify(ctx, []byte("request"))
		require.NoError(t, err, "n1 has no key, and the next one is asked")
		require.Equal(t, "n2 by n3: request", string(got))
		refuse.Store(true)
		_, err = s.node("n1").Certify(ctx, []byte("request"))
		require.ErrorIs(t, err, errNotCertified)
		require.ErrorContains(t, err, "member n2: other names than its own")
	})
	refuse.Store(false)
	runSecuredSim(t, 3, 0, false, sign, func(s *securedSim) {
		s.converge()
		ctx, cancel := within(10 * time.Second)
		defer cancel()
		_, err := s.node("n1").Certify(ctx, []byte("request"))
		require.ErrorContains(t, err, "only members that use TLS can request certificates: start n1 with --certs")
	})
}

// A running cluster is secured one member at a time. No write fails, and in the end TLS is required.
func TestSimClusterIsSecuredMemberByMember(t *testing.T) {
	longtest.Skip(t)
	runSecuredSim(t, 3, 0, false, nil, func(s *securedSim) {
		s.converge()
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		var restarting atomic.Value
		restarting.Store("")
		var writers sync.WaitGroup
		defer writers.Wait()
		defer cancel()
		for _, id := range s.first {
			writers.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					time.Sleep(5 * time.Millisecond) // virtual
					n := s.node(id)
					if n == nil || restarting.Load() == id {
						continue
					}
					if p := simPut(n, "of-"+id, strconv.Itoa(i), 5*time.Second); p != nil && restarting.Load() != id {
						t.Errorf("a write by %s failed: %v", id, p)
					}
				}
			})
		}
		restart := func(id string) {
			restarting.Store(id)
			time.Sleep(50 * time.Millisecond) // virtual
			s.crash(id)
			s.start(id)
			restarting.Store("")
			time.Sleep(3 * time.Second) // virtual
		}
		s.use("n1", s.certs.of("n1"))
		restart("n1")
		s.use("n2", s.certs.of("n2"))
		restart("n2")
		s.awaitPins(2)
		require.NoError(t, s.call("n1", "n3", nil, liar{s.members["n3"].disk.incarnation, 1}))
		require.ErrorContains(t, s.call("n1", "n2", nil, liar{s.members["n2"].disk.incarnation, 1}),
			"member n2 has a pinned key but does not use TLS: start it with --certs, as before")
		s.use("n3", s.certs.of("n3"))
		restart("n3")
		s.awaitPins(3)
		time.Sleep(time.Second) // virtual
		cancel()
		writers.Wait()
		s.converge()
		s.requireTLS()
		for _, id := range s.first {
			require.ErrorContains(t, s.call(id, "n4", nil, liar{"f", late}), "start n4 with --certs")
			require.True(t, s.members[id].disk.tlsOnly)
		}
	})
}

// Neither member has heard of a leader since it started.
func TestSimRestartedOrJoiningMemberRefusesConnectionsFromARemovedMember(t *testing.T) {
	runSecuredSim(t, 3, 2, true, nil, func(s *securedSim) {
		s.converge()
		s.join("n4", s.leader(), true)
		s.converge()
		incarnation, lastClaim := s.members["n4"].disk.incarnation, s.node("n4").confs.Claim()
		s.crash("n4")
		_, err := s.leader().RemoveMember(s.t.Context(), "n4")
		require.NoError(s.t, err)
		s.converge()
		time.Sleep(2 * saveInterval) // virtual
		s.isolate("n1", "n5")
		s.crash("n1")
		s.start("n1")
		joining := s.join("n5", s.leader(), true)

		for _, to := range []string{"n1", "n5"} {
			for _, claim := range []uint64{lastClaim, joining.storage.JoinedAt, late} {
				require.Error(s.t, s.call(to, "n4", s.certs.of("n4"), liar{incarnation, claim}), "%s, claim %d", to, claim)
				require.Error(s.t, s.call(to, "n2", s.certs.another("n2"), liar{incarnation, claim}), "a predecessor of n2 at %s, claim %d", to, claim)
			}
			require.NoError(s.t, s.call(to, "n2", s.certs.of("n2"), liar{s.members["n2"].disk.incarnation, joining.storage.JoinedAt}), to)
		}
		s.heal()
		time.Sleep(3 * time.Second) // virtual
		s.converge()
	})
}

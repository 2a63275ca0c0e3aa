package raftnode

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/certs"
)

// signedBy returns a certificate of another CA for the key that a member has.
func (c *testCerts) signedBy(ca *certs.Authority, id string) *PeerTLS {
	key := c.of(id).Certificate.PrivateKey.(*ecdsa.PrivateKey)
	cert, err := ca.SignMember(id, key.Public(), time.Now())
	require.NoError(c.t, err)
	return &PeerTLS{Certificate: tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}, CA: ca.Cert}
}

// closeWithin stops a member gracefully, and returns how long that took.
func (s *securedSim) closeWithin(limit time.Duration, id string) time.Duration {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	began := time.Now()
	require.NoError(s.t, s.node(id).Close(ctx))
	return time.Since(began)
}

func (s *securedSim) restartWith(ca *certs.Authority, id string) {
	s.crash(id)
	s.use(id, s.certs.signedBy(ca, id))
	s.start(id)
}

func TestSimCARotationWorksRightAfterBootstrap(t *testing.T) {
	for _, id := range []string{"n1", "n2", "n3"} {
		for delay := time.Duration(0); delay < reconcilePause; delay += reconcilePause / 2 {
			t.Run(fmt.Sprint(id, "/", delay), func(t *testing.T) {
				runSecuredSim(t, 3, 0, true, nil, func(s *securedSim) {
					require.Nil(s.t, simPut(s.node(id), "k", "v", 10*time.Second))
					time.Sleep(delay) // virtual
					s.closeWithin(5*time.Second, id)
					s.restartWith(newTestCerts(s.t).ca, id)
					s.converge()
				})
			})
		}
	}
}

// The last member to be secured is stopped again before it has heard from the leader.
func TestSimCARotationWorksRightAfterEnablingTLS(t *testing.T) {
	runSecuredSim(t, 3, 0, false, nil, func(s *securedSim) {
		s.converge()
		s.secure("n2")
		s.secure("n3")
		s.awaitPins(2)
		s.makeLead(s.node("n2"))
		s.secure("n1")
		s.closeWithin(5*time.Second, "n1")
		s.restartWith(newTestCerts(s.t).ca, "n1")
		s.converge()
	})
}

// A member that crashed before its key was pinned is rejected only until the others have the new CA.
func TestSimUnpinnedMemberRejoinsOnceAllHaveTheNewCA(t *testing.T) {
	runSecuredSim(t, 3, 0, false, nil, func(s *securedSim) {
		s.converge()
		s.crash("n1")
		s.secure("n2")
		s.secure("n3")
		s.awaitPins(2)
		ca := newTestCerts(s.t).ca
		s.restartWith(ca, "n1")
		require.NotNil(s.t, simPut(s.node("n1"), "k", "v", 5*time.Second))
		s.restartWith(ca, "n2")
		s.restartWith(ca, "n3")
		s.awaitPins(3)
		s.converge()
		s.requirePins()
	})
}

func TestSimShutdownWaitsOnlyForKeysThatAreNotPinnedYet(t *testing.T) {
	const handover = 100 * time.Millisecond
	for name, c := range map[string]struct {
		secured     []string
		limit, wait time.Duration
	}{
		"no TLS":           {nil, time.Minute, 0},
		"all pinned":       {[]string{"n1", "n2", "n3"}, time.Minute, 0},
		"one without TLS":  {[]string{"n1", "n2"}, time.Minute, pinWait},
		"a short deadline": {[]string{"n1", "n2"}, pinWait / 2, pinWait / 4},
	} {
		t.Run(name, func(t *testing.T) {
			runSecuredSim(t, 3, 0, false, nil, func(s *securedSim) {
				s.converge()
				for i, id := range c.secured {
					s.secure(id)
					s.awaitPins(i + 1)
					s.converge()
				}
				if leader := s.leader(); leader.ID() != "n1" {
					require.NoError(s.t, leader.transferLeadership(s.t.Context(), "n1"))
				}
				s.converge()
				require.InDelta(s.t, c.wait, s.closeWithin(c.limit, "n1"), float64(handover))
			})
		})
	}
}

package httpapi

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

const testConnLimit = 32

// limitedMember is a server in virtual time that sees the status and activity of its peers.
type limitedMember struct {
	*soloNode
	id                     string
	all                    []*limitedMember
	srv                    *Server
	listener               *pipeListener
	conns                  []net.Conn
	replica, down, unready atomic.Bool
}

func startLimitedMembers(t *testing.T, n int) []*limitedMember {
	all := make([]*limitedMember, n)
	for i := range all {
		m := &limitedMember{soloNode: newSoloNode(), id: fmt.Sprint("n", i), all: all}
		m.listener = &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
		var err error
		m.srv, err = New(m, Config{MaxConns: testConnLimit, HeaderTimeout: time.Hour, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		all[i] = m
	}
	for _, m := range all {
		go m.srv.Serve(m.listener)
		t.Cleanup(func() { m.srv.Close() })
	}
	return all
}

func (m *limitedMember) ID() string { return m.id }

func (m *limitedMember) Cluster(context.Context) (cs raftnode.ClusterStatus, _ error) {
	for _, p := range m.all {
		member := raftnode.Member{ID: p.id, Role: "voter", Healthy: !p.down.Load()}
		if p.replica.Load() {
			member.Role = "replica"
		}
		if p.unready.Load() {
			member.Reason = "the member is slow"
		}
		cs.Members = append(cs.Members, member)
	}
	return cs, nil
}

func (m *limitedMember) Activity(_ context.Context, after uint64) map[string][]*trivetpb.ActivitySample {
	recent := map[string][]*trivetpb.ActivitySample{}
	for _, p := range m.all {
		if p != m {
			recent[p.id] = p.srv.activity.after(after)
		}
	}
	return recent
}

// hold opens or closes connections until there are n.
func (m *limitedMember) hold(n int) {
	for len(m.conns) < n {
		c, _ := m.listener.dial(context.Background(), "", "")
		m.conns = append(m.conns, c)
	}
	for _, c := range m.conns[n:] {
		c.Close()
	}
	m.conns = m.conns[:n]
	synctest.Wait()
}

// fill reaches the connection limit, and then opens and closes one more connection.
func (m *limitedMember) fill() {
	m.hold(testConnLimit + 1)
	m.hold(testConnLimit)
}

func (m *limitedMember) readyz() *httptest.ResponseRecorder {
	synctest.Wait()
	w := httptest.NewRecorder()
	m.srv.ServeHTTP(w, httptest.NewRequest("GET", "/readyz", nil))
	return w
}

func (m *limitedMember) ready() bool { return m.readyz().Code == http.StatusOK }

func TestMemberAtItsConnectionLimitIsNotReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startLimitedMembers(t, 3)[0]
		m.hold(testConnLimit)
		time.Sleep(time.Minute)
		require.True(t, m.ready(), "nobody has been turned away")

		m.fill()
		time.Sleep(time.Minute)
		require.Equal(t, http.StatusServiceUnavailable, m.readyz().Code)
		require.Contains(t, m.readyz().Body.String(), atConnLimit)

		m.hold(testConnLimit - 1)
		time.Sleep(time.Minute)
		require.False(t, m.ready(), "it would fill up again at once")

		m.hold(testConnLimit * 7 / 8)
		time.Sleep(time.Minute)
		require.True(t, m.ready())
	})
}

func TestMemberAtConnLimitStaysReadyUnlessAQuorumHasSpareCapacity(t *testing.T) {
	for name, change := range map[string]func(self, peer *limitedMember){
		"a peer is full":        func(_, peer *limitedMember) { peer.fill() },
		"a peer is almost full": func(_, peer *limitedMember) { peer.hold(testConnLimit - 1) },
		"a peer is down":        func(_, peer *limitedMember) { peer.down.Store(true) },
		"a peer is not ready":   func(_, peer *limitedMember) { peer.unready.Store(true) },
		"a peer serves no HTTP": func(_, peer *limitedMember) { peer.srv.Close() },
		"a peer is a replica":   func(_, peer *limitedMember) { peer.replica.Store(true) },
		"it is a replica":       func(self, _ *limitedMember) { self.replica.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				all := startLimitedMembers(t, 3)
				all[0].fill()
				time.Sleep(time.Minute)
				require.False(t, all[0].ready())
				change(all[0], all[1])
				time.Sleep(time.Minute)
				require.True(t, all[0].ready())
			})
		})
	}
}

func TestAQuorumStaysReadyWhenMembersReachTheirConnectionLimits(t *testing.T) {
	for _, voters := range []int{1, 2, 3, 4, 5} {
		synctest.Test(t, func(t *testing.T) {
			all, r := startLimitedMembers(t, voters), rand.New(rand.NewPCG(uint64(voters), 0))
			fewest := voters
			check := func() (ready int) {
				for _, m := range all {
					if m.ready() {
						ready++
					}
				}
				require.Greater(t, ready, voters/2)
				fewest = min(fewest, ready)
				return ready
			}
			for range 60 {
				for _, m := range all {
					if r.IntN(3) == 0 {
						m.fill()
					} else {
						m.hold(testConnLimit * 7 / 8)
					}
				}
				for range 1 + r.IntN(6) {
					time.Sleep(activityStep)
					check()
				}
			}
			require.Equal(t, voters/2+1, fewest)

			for _, m := range all {
				m.fill()
			}
			time.Sleep(time.Minute)
			require.Equal(t, voters, check(), "all are full")
		})
	}
}

package listen

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/pipenet"
)

func TestOnlyACPUShortageLowersTheAdmissionRate(t *testing.T) {
	allSlow, prompt := outcomes{finished: 100, slow: 100, wasted: 100}, outcomes{finished: 100}
	require.Equal(t, unpaced, unpaced.next(false, allSlow), "an election or a slow disk")
	require.GreaterOrEqual(t, unpaced.next(true, prompt), pace(100), "a busy member that keeps up")
	p := unpaced
	for range 10 {
		p = p.next(true, allSlow)
	}
	require.Equal(t, pace(minPace), p)
	require.Greater(t, p.next(true, prompt), p)
	for range 20 {
		p = p.next(false, outcomes{})
	}
	require.Equal(t, unpaced, p)
}

func TestOnlyAbandonedShortRequestsAreASignOfOverload(t *testing.T) {
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for target, short := range map[string]bool{"/v1/kv/k": true, "/readyz": false} {
		require.Equal(t, short, beginsShortRequest([]byte("GET "+target+" HTTP/1.1\r\n"), isKey), target)
		for _, ctx := range []context.Context{t.Context(), gone} {
			c := &Conn{srv: newServer(Config{})}
			c.EndRequest(httptest.NewRequestWithContext(ctx, http.MethodGet, target, nil), time.Now(), time.Minute, short)
			require.Equal(t, short && ctx == gone, c.srv.overload.abandoned.Load() == 1, target)
		}
	}
}

func TestHealthCheckIsRecognizedFromItsTLSClientHello(t *testing.T) {
	for protocol, short := range map[string]bool{"h2": true, healthCheckProtocol: false} {
		client, server := net.Pipe()
		go tls.Client(client, &tls.Config{ServerName: "n1", NextProtos: []string{"http/1.1", protocol}}).Handshake()
		hello := make([]byte, peekBytes)
		n, err := server.Read(hello)
		require.NoError(t, err)
		require.Equal(t, short, beginsShortRequest(hello[:n], nil))
		server.Close()
	}
}

func TestOccasionalTimeoutsAreNotAnOverload(t *testing.T) {
	now := time.Now()
	a := abandonments{since: now}
	for i := range int64(1000) {
		require.False(t, a.burst(now.Add(time.Duration(i)*overloadWindow/10), i))
	}
	require.False(t, a.burst(now.Add(time.Hour), 2000))
	require.True(t, a.burst(now.Add(time.Hour), 2000+overloadAbandoned))
}

// fakeSockets has the connections 1 to queued, all from one address. Those up to left are closed.
type fakeSockets struct {
	mu                     sync.Mutex
	queued, accepted, left int
	opened, dropped        []int
	// stall is how long each call of accept takes, as if the process were throttled.
	stall time.Duration
	first map[int]string
}

func (s *fakeSockets) accept() (int, netip.Addr, bool) {
	if s.accepted == s.queued {
		time.Sleep(s.stall)
		return 0, netip.Addr{}, false
	}
	s.accepted++
	return s.accepted, netip.IPv6Loopback(), true
}

func (s *fakeSockets) peek(fd int, _ []byte) []byte {
	if first, ok := s.first[fd]; ok {
		return []byte(first)
	}
	return []byte("PUT /v1/kv/k HTTP/1.1\r\n")
}

func (s *fakeSockets) closed(fds []int) (closed []bool) {
	for _, fd := range fds {
		closed = append(closed, fd <= s.left)
	}
	return closed
}

func (s *fakeSockets) open(fd int) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opened = append(s.opened, fd)
	return nil, net.ErrClosed
}

func (s *fakeSockets) drop(fd int) { s.dropped = append(s.dropped, fd) }

func TestAdmissionIsThrottledOnlyWhileAMemberIsStarvedOfCPU(t *testing.T) {
	for name, stall := range map[string]time.Duration{"healthy": 0, "starved": paceInterval} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newServer(Config{})
				fake := &fakeSockets{queued: 100, left: 10, stall: stall, first: map[int]string{50: "GET /readyz HTTP/1.1\r\n"}}
				var done sync.WaitGroup
				done.Go((&lobby{l: newListener(nil, s), sockets: fake, bySource: map[netip.Addr]int{}}).run)
				time.Sleep(3*paceInterval/2 + time.Millisecond)
				fake.mu.Lock()
				early := append([]int(nil), fake.opened...)
				fake.mu.Unlock()
				done.Wait()
				if stall == 0 {
					require.Len(t, early, 100, "a client may close its sending half after the request")
				} else {
					require.Equal(t, []int{50, 100, 99}, early, "the health check, then the newest")
					require.Len(t, fake.dropped, 10)
				}
				require.Len(t, fake.opened, 100-len(fake.dropped))
				require.Empty(t, s.connSlots)
			})
		})
	}
}

// arrivingSockets calls arrive before each round of accepts.
type arrivingSockets struct {
	fakeSockets
	arrive func()
}

func (s *arrivingSockets) accept() (int, netip.Addr, bool) {
	fd, from, ok := s.fakeSockets.accept()
	if !ok {
		s.arrive()
	}
	return fd, from, ok
}

func TestNewConnectionsAreDelayedOnlyIfTheyCauseTheLoad(t *testing.T) {
	for perRound, delayed := range map[int]bool{10: false, 100: true} {
		synctest.Test(t, func(t *testing.T) {
			s := newServer(Config{})
			fake := &arrivingSockets{stall: paceInterval}
			b := &lobby{l: newListener(nil, s), sockets: fake, bySource: map[netip.Addr]int{}}
			end, mostWaiting := time.Now().Add(3*time.Second), 0
			fake.arrive = func() {
				if time.Now().Before(end) {
					mostWaiting = max(mostWaiting, len(b.waiting))
					fake.queued += perRound
					s.overload.finished.Add(100)
					s.overload.slow.Add(100)
					s.overload.wasted.Add(5)
					s.overload.abandoned.Add(5)
				}
			}
			b.run()
			require.Equal(t, delayed, mostWaiting > perRound, "%d waited, with %d new ones per 100 slow responses", mostWaiting, perRound)
		})
	}
}

func TestAdmissionRateRecoversWithOneRequestPerConnection(t *testing.T) {
	p := pace(minPace)
	for range 30 { // on a busy machine, with prompt responses
		p = p.next(true, outcomes{finished: int64(p)})
	}
	require.Greater(t, p, pace(100))
}

func TestAdmissionThrottlingEndsThoughAClientKeepsCanceling(t *testing.T) {
	for name, c := range map[string]struct {
		stall     time.Duration
		perSecond int64
	}{"healthy": {0, 1000}, "busy": {paceInterval, 2}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newServer(Config{})
				var done sync.WaitGroup
				defer done.Wait()
				done.Go((&lobby{l: newListener(nil, s), sockets: &fakeSockets{stall: c.stall}}).run)
				for range 3 * c.perSecond {
					s.overload.abandoned.Add(1)
					time.Sleep(time.Second / time.Duration(c.perSecond))
				}
				require.Zero(t, s.overload.lobbies.Load())
			})
		})
	}
}

func TestClientDisconnectsDoNotThrottleAdmissionWithoutACPUShortage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(Config{})
		port := pipenet.Listen()
		l := newListener(port, s)
		l.sockets = &fakeSockets{}
		go l.run()
		defer time.Sleep(time.Second) // for the goroutines to end
		defer l.Close()
		for range 100 {
			s.overload.abandoned.Add(overloadAbandoned)
			_, err := port.DialContext(t.Context(), "", "")
			require.NoError(t, err)
			nc, err := l.Accept()
			require.NoError(t, err)
			require.NoError(t, nc.Close())
			time.Sleep(paceInterval / 3)
			require.Zero(t, s.overload.lobbies.Load())
		}
	})
}

func TestOnlyARecentMeasurementShowsAShortageOfCPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Second) // for the next measurement
		for age, saturated := range map[time.Duration]bool{3 * paceInterval: true, time.Minute: false} {
			p := cpuProbe{began: time.Now().Add(-age)}
			p.took.Store(int64(2 * paceInterval))
			require.Equal(t, saturated, p.saturated(time.Now()))
		}
	})
}

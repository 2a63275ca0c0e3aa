package failover

import (
	"net/url"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fixture is a Set of members a, b and c, led by a. Probes of the node in down get no response.
type fixture struct {
	*Set
	a, b, c *Node
	down    atomic.Pointer[Node]
}

func withSet(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := new(fixture)
		f.Set = NewSet([]*url.URL{{Host: "a"}, {Host: "b"}, {Host: "c"}}, Prober{
			Go: func(run func()) error { go run(); return nil },
			Probe: func(n *Node) (State, string) {
				if n == f.down.Load() {
					return Silent, ""
				}
				return Ready, n.Base.Host
			},
			Unhealthy: func(*Node) []string { return []string{"c"} },
		})
		f.a, f.b, f.c = f.all[0], f.all[1], f.all[2]
		f.Replace(f.a, []Member{{f.a.Base, true, true}, {f.b.Base, false, true}, {f.c.Base, false, true}})
		test(t, f)
	})
}

// read sends 100 batches a second, and counts them by node.
func (f *fixture) read(seconds int, latency func(*Node) time.Duration) map[*Node]int {
	counts := map[*Node]int{}
	for range 100 * seconds {
		n := f.Order(ConfirmedRead, true)[0]
		f.Observe(n, ConfirmedRead, latency(n))
		f.Succeeded(n)
		counts[n]++
		time.Sleep(10 * time.Millisecond)
	}
	return counts
}

func fast(*Node) time.Duration { return time.Millisecond }

func TestReadsAreSpreadOverEquallyFastMembers(t *testing.T) {
	withSet(t, func(t *testing.T, f *fixture) {
		require.Len(t, f.read(1, fast), 3)
		require.Same(t, f.Order(ConfirmedRead, true)[0], f.Order(ConfirmedRead, true)[0], "consecutive batches")
		f.Observe(f.b, ConfirmedRead, time.Second)
		require.Len(t, f.read(1, fast), 3, "after one pause")
		require.Len(t, f.read(2, func(*Node) time.Duration { return time.Second }), 3, "when all are slow")
		f.read(60, fast)
		require.InDelta(t, 100, f.read(3, fast)[f.b], 5)
		f.b.InFlight.Add(1)
		require.Zero(t, f.read(1, fast)[f.b], "while it is busy")
	})
}

func TestASlowMemberIsAvoidedUntilItRecovers(t *testing.T) {
	for _, every := range []int{1, 5} {
		withSet(t, func(t *testing.T, f *fixture) {
			f.read(1, fast)
			responses := 0
			f.read(60, func(n *Node) time.Duration {
				if n == f.a {
					if responses++; responses%every == 0 {
						return 150 * time.Millisecond
					}
				}
				return time.Millisecond
			})
			require.Less(t, responses/every, 10, "slow responses")
			require.Same(t, f.a, f.Order(Write, true)[0], "it still leads")
			require.Greater(t, f.read(60, fast)[f.a], 500)
		})
	}
}

func TestFailedMemberGetsNoReadsUntilAHealthProbeSucceeds(t *testing.T) {
	withSet(t, func(t *testing.T, f *fixture) {
		f.read(1, fast)
		f.down.Store(f.b)
		f.Failed(f.b, Silent)
		require.Zero(t, f.read(60, fast)[f.b])
		require.Contains(t, f.Order(Write, false), f.b, "as a last resort")
		f.down.Store(nil)
		require.NotZero(t, f.read(3, fast)[f.b])
	})
}

func TestHealthReportsOfAnIsolatedMemberAreIgnored(t *testing.T) {
	withSet(t, func(t *testing.T, f *fixture) {
		f.Replace(f.a, []Member{{URL: f.a.Base, Healthy: true}, {URL: f.b.Base}, {URL: f.c.Base}})
		require.Same(t, f.a, f.Order(ConfirmedRead, false)[2])
	})
}

func TestLongPollBehindABalancerFailsOverOnlyIfItsMemberIsUnhealthy(t *testing.T) {
	withSet(t, func(t *testing.T, f *fixture) {
		moved := make(chan string, 4)
		for _, member := range []string{"", "a", "b", "c"} {
			defer f.Monitor(f.a, &Wait{Member: member, Every: time.Second, Move: func() { moved <- member }})()
		}
		time.Sleep(time.Minute)
		require.Len(t, moved, 1)
		require.Equal(t, "c", <-moved)
	})
}

func TestOnlyACompleteMemberListRemovesMembers(t *testing.T) {
	withSet(t, func(t *testing.T, f *fixture) {
		f.endpoints = f.endpoints[:1]
		f.Replace(f.a, []Member{{URL: f.a.Base}, {}, {}})
		require.Len(t, f.Order(Write, false), 3)
		f.Replace(f.a, []Member{{URL: f.a.Base}, {URL: f.b.Base}})
		require.Len(t, f.Order(Write, false), 2)
	})
}

func TestAReplacedMemberIsNotMistakenForABalancer(t *testing.T) {
	withSet(t, func(t *testing.T, f *fixture) {
		f.Responded(f.a, "old")
		f.Responded(f.a, "new")
		f.Replace(f.a, []Member{{f.a.Base, true, true}, {f.b.Base, false, true}, {f.b.Base, false, true}})
		require.False(t, f.Shared(f.a))
		f.Responded(f.b, "b")
		require.True(t, f.Shared(f.b), "two members advertise it")
	})
}

func TestSlowWritesMarkTheMemberListOutdatedOnlyBriefly(t *testing.T) {
	withSet(t, func(t *testing.T, f *fixture) {
		for _, took := range []time.Duration{time.Millisecond, time.Second, time.Second} {
			f.Observe(f.a, Write, took)
		}
		time.Sleep(600 * time.Millisecond)
		require.True(t, f.Outdated())
		time.Sleep(5 * time.Second)
		require.False(t, f.Outdated())
	})
}

package haproxy

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// A drain waits for requests in a former process, and delays no other drain.
func TestDrainWaitsForRequestsInTheOldHAProxyProcessAfterAReload(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, nil)
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	f.tell(exists, x.key("ready"))
	slow := b.begin("/slow")
	await(t, x.began)
	f.tell(y.key("ready"))
	exited := b.replace()
	f.again()
	f.again()
	f.say(x.key("drained"), y.key("drained"))
	f.until(func(r Report) bool { return r.Applied == f.revision })
	require.Equal(t, []string{"x"}, f.last.Busy)

	if identify(fmt.Sprint(b.process.Process.Pid)) != "" {
		// A restarted follower knows only that the former process still runs.
		f.stop()
		f = b.follow()
		f.say(exists, x.key("drained"))
		f.until(func(r Report) bool { return slices.Contains(r.Busy, "x") })
	}
	x.finish <- struct{}{}
	require.Equal(t, "x: a body", await(t, slow))
	f.await()
	await(t, exited)
}

func TestVanishedInstancesKeepTrafficIfTheyAreTheMajority(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, nil)
	x, y, z := startBackend(t, "x"), startBackend(t, "yy"), startBackend(t, "zzz")
	f := b.follow()
	f.tell(exists, x.key("ready"), y.key("ready"), z.key("ready"))
	f.tell(x.gone())
	f.again()
	require.Len(t, b.countResponders(6), 2)
	f.tell(y.gone())
	require.Len(t, b.countResponders(6), 3)
	f.tell(x.key("ready"))
	require.Equal(t, map[string]int{"x": 3, "zzz": 3}, b.countResponders(6))
}

func TestMissingOrUnmanagedBackendDoesNotAffectOtherPools(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, nil)
	b.edit("\nbackend back\n", "\nbackend mine\n    server one1 127.0.0.1:1\n\nbackend back\n")
	b.settings.Backends = append([]Backend{{Pool: "q", Name: "missing", Prefix: "q"}}, b.settings.Backends...)
	x := startBackend(t, "x")
	f := b.follow()
	f.changes <- Change{Pool: "q", Revision: 1, Reset: true, Keys: []Key{exists}}
	f.tell(exists, x.key("ready"))
	require.Equal(t, map[string]int{"x": 1}, b.countResponders(1))
	f.stop()
	require.Contains(t, f.log.String(), "no slots in HAProxy for the pool q")
	state, err := os.ReadFile(b.settings.StateFile)
	require.NoError(t, err)
	require.NotContains(t, string(state), "mine")
}

package blackbox

import (
	"crypto/rand"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// Neither a save nor a restore can resume, and the work of either can make a member slow, and so not ready.
func TestSnapshotTransfersWaitForAMemberThatIsNotReady(t *testing.T) {
	transfers := func(r longCall) bool { return strings.HasSuffix(r.pattern, "/v1/snapshot") }
	forEachLongRequest(t, transfers, func(t *testing.T, _ longCall, p *tap, start func(func()) <-chan error) {
		p.holds, p.onRequest = true, func(member int) {
			p.cluster.Fail(member, trivettest.Respond(http.StatusServiceUnavailable), trivettest.To("/readyz"), trivettest.Times(1000))
		}
		ended := start(func() {})
		time.Sleep(15 * time.Second)
		close(p.released)
		requireUndisturbed(t, p, ended, time.Second)
	})
}

func TestAnInterruptedSnapshotSaysThatItIsIncomplete(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		defer cluster.Heal()
		serving := 0
		p := &tap{cluster: cluster, pattern: regexp.MustCompile("GET /v1/snapshot"), closed: make(chan struct{}), resent: make(chan struct{})}
		p.onRequest = func(member int) { serving = member }
		for _, key := range []string{"a", "b", "c", "d"} {
			value := make([]byte, 512<<10)
			_, _ = rand.Read(value)
			_, err := cluster.Client().Put(t.Context(), key, value)
			require.NoError(t, err)
		}
		c := open(t, client.Config{Endpoints: cluster.Endpoints(), DialContext: p.dial})
		err := c.SnapshotSave(t.Context(), consumer{consume: sync.OnceFunc(func() { cluster.Pause(serving) })}, nil)
		require.ErrorIs(t, err, client.ErrUnavailable)
		require.ErrorContains(t, err, "the output is incomplete")
	})
}

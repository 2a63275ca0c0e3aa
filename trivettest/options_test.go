package trivettest_test

import (
	"bytes"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/raftnode"
	"trivet/trivettest"
)

func TestWithLoggerReceivesTheLogsOfAllMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer // the handler serializes its writes
		cluster, err := trivettest.Open(trivettest.InMemory(), trivettest.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		require.NoError(t, err)
		require.NoError(t, cluster.Close())
		for _, id := range []string{"n1", "n2", "n3"} {
			require.Regexp(t, `msg="member started".* node=`+id, log.String())
		}
	})
}

// The time is virtual, so the comparison does not depend on the machine.
func TestWithTimingDecidesWhenAPausedLeaderIsReplaced(t *testing.T) {
	failover := func(options ...trivettest.Option) (took time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			cluster := trivettest.Start(t, append(options, trivettest.InMemory())...)
			leader := cluster.Leader()
			follower := only(t, cluster, (leader+1)%3)
			began := time.Now()
			cluster.Pause(leader)
			_, err := follower.Put(within(t), "key", nil)
			require.NoError(t, err)
			took = time.Since(began)
		})
		return took
	}
	require.Less(t, failover(), time.Second)
	require.Greater(t, failover(trivettest.WithTiming(raftnode.TimingWAN)), time.Second)
}

package groupcommit

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/peer"
)

func TestSessionOpenNeverQueuesBehindCommandsThatNeedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newFakeQueue()
		d.leaderIs = "n2"
		for range 2 {
			_, problem := d.submit(commandsOf(1, 30), false)
			require.Nil(t, problem)
			d.dispatchAll()
		}
		require.Len(t, d.sent, 2)
		retryAfterExpiry := []*trivetpb.Result{{Problem: &trivetpb.Problem{Code: trivetpb.Code_SESSION_EXPIRED, Unknown: true}}}
		dispatch := func() {
			time.Sleep(RetryPause) // virtual
			d.dispatchAll()
		}
		d.Forwarded(d.sent[0], retryAfterExpiry, nil, nil)
		dispatch()
		require.Len(t, d.sent, 3, "it opens a session")
		d.Forwarded(d.sent[2], nil, nil, peer.ErrNotSent)
		d.Forwarded(d.sent[1], retryAfterExpiry, nil, nil)
		dispatch()
		require.Len(t, d.sent, 4, "it tries again")
	})
}

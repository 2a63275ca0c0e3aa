package blackbox

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// getCanceledAfter makes a get that has no deadline, and cancels it after d.
func getCanceledAfter(ctx context.Context, c *client.Client, d time.Duration, cause error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer time.AfterFunc(d, func() { cancel(cause) }).Stop()
	_, err := c.Get(ctx, "n")
	return err
}

// readFromEveryMember writes the key, and lets the client learn the members and their latencies.
func readFromEveryMember(t *testing.T, c *client.Client) {
	for range 50 {
		_, err := c.Add(t.Context(), "n", 1)
		require.NoError(t, err)
		_, err = c.Get(t.Context(), "n")
		require.NoError(t, err)
	}
}

func TestCanceledLoneReadReportsNoFailedAttempt(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		c := cluster.Client()
		readFromEveryMember(t, c)
		for i := range 3 {
			cluster.Pause(i)
		}
		for _, cause := range []error{context.Canceled, errors.New("the user has left")} {
			began := time.Now()
			err := getCanceledAfter(t.Context(), c, 10*time.Millisecond, cause)
			require.Equal(t, 10*time.Millisecond, time.Since(began))
			require.ErrorIs(t, err, cause)
			require.NotErrorIs(t, err, client.ErrUnavailable)
		}
	})
}

func TestCanceledLoneReadsLeaveAHungMember(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		c := cluster.Client()
		readFromEveryMember(t, c)
		cluster.Pause((cluster.Leader() + 1) % 3)
		began, failed := time.Now(), []time.Duration{}
		for at := time.Duration(0); at < 12*time.Second; at = time.Since(began) {
			if getCanceledAfter(t.Context(), c, 100*time.Millisecond, nil) != nil && at > 2*time.Second {
				failed = append(failed, at)
			}
			time.Sleep(20 * time.Millisecond)
		}
		require.LessOrEqual(t, len(failed), 3, "%v", failed)
	})
}

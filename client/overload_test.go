package client_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestAFinishedJobIsNotRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.InMemory())
		c := cluster.Client()
		q := c.Queue("q")
		_, err := q.Enqueue(t.Context(), []byte("x"))
		require.NoError(t, err)
		job, err := q.Take(t.Context())
		require.NoError(t, err)
		cluster.Fail(trivettest.AnyMember, trivettest.Delay(300*time.Millisecond), trivettest.To("POST /v1/batch"), trivettest.Times(2))
		var wg sync.WaitGroup
		defer wg.Wait()
		for range 20 {
			wg.Go(func() { c.Put(t.Context(), "k", nil) })
		}
		synctest.Wait()
		short, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		_, err = c.Put(short, "k", nil)
		require.Error(t, err)
		short, cancel = context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		_, err = c.Put(short, "k", nil)
		require.ErrorIs(t, err, client.ErrOverloaded)
		require.NotErrorIs(t, job.Done(short), client.ErrOverloaded)
	})
}

package blackbox

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

func TestAQueueIsFirstInFirstOut(t *testing.T) {
	ctx := within(t)
	var clients [3]*client.Client
	for i := range clients {
		clients[i] = open(t, client.Config{Endpoints: endpoints(t)})
	}
	name := t.Name()
	_, err := clients[0].Queue(name).Receive(ctx, client.MaxWait(0))
	require.ErrorIs(t, err, client.ErrNotFound)
	const jobs = 100
	var ids []string
	for i := range jobs {
		id, err := clients[i%len(clients)].Queue(name).Enqueue(ctx, fmt.Append(nil, i))
		require.NoError(t, err)
		ids = append(ids, id)
	}
	q := clients[1].Queue(name)
	for i := range jobs {
		job, err := q.Receive(ctx)
		require.NoError(t, err)
		require.Equal(t, fmt.Sprint(i), string(job.Value()))
		require.Equal(t, ids[i], job.ID())
		require.Equal(t, 1, job.Attempt())
		if i == 0 {
			all, taken, err := clients[2].Queue(name).Len(ctx)
			require.NoError(t, err)
			require.Equal(t, [2]uint64{jobs, 1}, [2]uint64{all, taken})
		}
		require.NoError(t, job.Done(ctx))
		require.NoError(t, job.Done(ctx), "it is done")
		require.ErrorIs(t, job.Release(ctx), client.ErrJobLost)
	}
	left, _, err := q.Len(ctx)
	require.NoError(t, err)
	require.Zero(t, left)
}

// Many workers in several processes complete each job once, including jobs that other workers have released.
func TestConcurrentWorkersCompleteEachJobExactlyOnce(t *testing.T) {
	ctx := within(t)
	const jobs, workers = 200, 24
	name := t.Name()
	var clients [4]*client.Client
	for i := range clients {
		clients[i] = open(t, client.Config{Endpoints: endpoints(t)})
	}
	working, end := context.WithCancel(ctx)
	var all sync.WaitGroup
	failed := make(chan error, workers)
	for i := range workers {
		c := clients[i%len(clients)]
		all.Go(func() {
			for taken := 0; ; taken++ {
				job, err := c.Queue(name).Receive(working)
				if err != nil {
					if working.Err() == nil {
						failed <- err
					}
					return
				}
				if taken%7 == 3 {
					err = job.Release(ctx)
				} else {
					err = job.Done(ctx, client.OpAdd(name+"/done/"+string(job.Value()), 1), client.OpAdd(name+"/all", 1))
				}
				if err != nil {
					failed <- err
				}
			}
		})
	}
	for i := range jobs {
		_, err := clients[i%len(clients)].Queue(name).Enqueue(ctx, fmt.Append(nil, i))
		require.NoError(t, err)
	}
	for {
		it, err := clients[0].Get(ctx, name+"/all")
		if err == nil && string(it.Value) == fmt.Sprint(jobs) {
			break
		}
		if len(failed) > 0 {
			t.Fatal(<-failed)
		}
		require.True(t, err == nil || errors.Is(err, client.ErrNotFound), "%v", err)
	}
	end()
	all.Wait()
	require.Empty(t, failed)
	done := 0
	for it, err := range clients[0].List(ctx, client.Prefix(name+"/done/")) {
		require.NoError(t, err)
		require.Equal(t, "1", string(it.Value), it.Key)
		done++
	}
	require.Equal(t, jobs, done)
	left, err := clients[0].Count(ctx, client.Prefix("queues/"+name+"/"))
	require.NoError(t, err)
	require.Zero(t, left, "nothing is left of a job that is done")
}

// A job whose worker is gone goes to the next one, and the first can neither end it nor write for it.
func TestJobOfALostWorkerIsRedelivered(t *testing.T) {
	ctx := within(t)
	c, other := open(t, client.Config{Endpoints: endpoints(t)}), open(t, client.Config{Endpoints: endpoints(t)})
	q := c.Queue(t.Name())
	_, err := c.Txn().If(client.Absent(t.Name())).Then(client.OpPut(t.Name(), nil), q.OpEnqueue([]byte("x"))).Commit(ctx)
	require.NoError(t, err)
	job, err := q.Receive(ctx)
	require.NoError(t, err)
	require.NoError(t, job.Err())

	next := make(chan *client.Job, 1)
	go func() {
		job, err := other.Queue(t.Name()).Receive(ctx)
		if err == nil {
			next <- job
		}
		close(next)
	}()
	for l, err := range c.Leases(ctx) { // as if c had been silent for ten seconds
		require.NoError(t, err)
		if info, err := c.LeaseInfo(ctx, l.ID); err == nil && len(info.Keys) == 1 && info.Keys[0] == "queues/"+t.Name()+"/taken/"+job.ID() {
			_, err := c.LeaseRevoke(ctx, l.ID)
			require.NoError(t, err)
		}
	}
	second := <-next
	require.NotNil(t, second)
	require.Equal(t, job.ID(), second.ID())
	require.Equal(t, 2, second.Attempt())

	require.ErrorIs(t, job.Done(ctx, client.OpPut(t.Name()+"/result", nil)), client.ErrJobLost)
	require.ErrorIs(t, job.Release(ctx), client.ErrJobLost)
	_, err = c.Get(ctx, t.Name()+"/result")
	require.ErrorIs(t, err, client.ErrNotFound)
	require.NoError(t, second.Done(ctx, client.OpPut(t.Name()+"/result", nil)))

	_, err = q.Enqueue(ctx, nil)
	require.NoError(t, err)
	job, err = q.Receive(ctx)
	require.NoError(t, err)
	require.NoError(t, job.Done(ctx))
}

func TestQueuesRejectInvalidArguments(t *testing.T) {
	ctx := within(t)
	c := open(t, client.Config{Endpoints: endpoints(t)})
	for _, name := range []string{"", "a/b"} {
		q := c.Queue(name)
		_, err := q.Enqueue(ctx, nil)
		require.ErrorIs(t, err, client.ErrBadRequest)
		_, err = q.Receive(ctx)
		require.ErrorIs(t, err, client.ErrBadRequest)
		_, err = c.Txn().Then(q.OpEnqueue(nil)).Commit(ctx)
		require.ErrorIs(t, err, client.ErrBadRequest)
	}
	short, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	_, err := c.Queue(t.Name()).Receive(short)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NoError(t, c.Close())
	_, err = c.Queue(t.Name()).Receive(ctx)
	require.ErrorIs(t, err, client.ErrClosed)
}

// If a waiter abandons its claim, the job goes to the next waiter. MaxWait(0) never waits.
func TestJobSurvivesACanceledReceiver(t *testing.T) {
	ctx := within(t)
	c := open(t, client.Config{Endpoints: endpoints(t)})
	q := c.Queue(t.Name())
	for i := range 4 {
		_, err := q.Enqueue(ctx, fmt.Append(nil, i))
		require.NoError(t, err)
	}
	first, err := q.Receive(ctx)
	require.NoError(t, err)
	gone, cancel := context.WithCancel(ctx)
	cancel()
	for range 10 {
		_, err := q.Receive(gone)
		require.ErrorIs(t, err, context.Canceled)
	}
	for range 3 {
		job, err := q.Receive(ctx, client.MaxWait(0))
		require.NoError(t, err)
		require.NoError(t, job.Done(ctx))
	}
	waiting := make(chan *client.Job, 1)
	go func() {
		job, _ := q.Receive(ctx)
		waiting <- job
	}()
	for range 100 {
		_, err = q.Receive(ctx, client.MaxWait(0))
		require.ErrorIs(t, err, client.ErrNotFound)
	}
	require.NoError(t, first.Release(ctx))
	require.Equal(t, first.ID(), (<-waiting).ID())
}

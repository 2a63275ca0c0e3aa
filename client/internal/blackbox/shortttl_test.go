package blackbox

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

const (
	shortTTL = 100 * time.Millisecond
	// shortTTLSlack is the virtual time by which an expiry may be late.
	shortTTLSlack = 20 * time.Millisecond
)

func TestAShortTTLEndsOnTimeForEveryMemberAndForWatchers(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		time.Sleep(5 * time.Second) // lets the new cluster reach the highest feature level
		var members []*client.Client
		for _, endpoint := range cluster.Config().Endpoints {
			config := cluster.Config()
			config.Endpoints = []string{endpoint}
			members = append(members, open(t, config))
		}
		for _, c := range members {
			for _, opts := range [][]client.PutOption{{client.WithTTL(shortTTL)}, {client.WithTTL(shortTTL), client.TTLPauses()}} {
				began := time.Now()
				put, err := c.Put(t.Context(), "k", nil, opts...)
				require.NoError(t, err)
				time.Sleep(shortTTL - time.Since(began) - time.Millisecond)
				for _, reader := range members {
					_, err := reader.Get(t.Context(), "k")
					require.NoError(t, err)
				}
				for frame, err := range c.Watch(t.Context(), client.Prefix("k"), client.FromRevision(put.Revision+1)) {
					require.NoError(t, err)
					if len(frame.Events) > 0 {
						break
					}
				}
				require.WithinRange(t, time.Now(), began.Add(shortTTL), began.Add(shortTTL+shortTTLSlack))
				for _, reader := range members {
					_, err := reader.Get(t.Context(), "k")
					require.ErrorIs(t, err, client.ErrNotFound)
				}
			}
		}
	}, trivettest.Nodes(3))
}

func TestAJobWithAShortDelayIsDeliveredOnTime(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		time.Sleep(5 * time.Second) // lets the new cluster reach the highest feature level
		q, began := cluster.Client().Queue("q"), time.Now()
		_, err := q.Enqueue(t.Context(), nil, client.Delay(shortTTL))
		require.NoError(t, err)
		job, err := q.Receive(t.Context())
		require.NoError(t, err)
		require.WithinRange(t, time.Now(), began.Add(shortTTL), began.Add(shortTTL+shortTTLSlack))
		require.NoError(t, job.Done(t.Context()))
	}, trivettest.Nodes(3))
}

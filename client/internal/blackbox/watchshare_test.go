package blackbox

import (
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// Watches of one client, some of which share a stream, survive the loss of their nodes.
func TestSharedWatchesSurviveMemberFailures(t *testing.T) {
	cluster := trivettest.Start(t)
	ctx := within(t)
	writer, c := open(t, client.Config{Endpoints: cluster.Endpoints()}), open(t, client.Config{Endpoints: cluster.Endpoints()})
	_, err := writer.Put(ctx, "n", []byte("0"))
	require.NoError(t, err)
	const writes, watchers = 300, 12
	var watching, finished sync.WaitGroup
	watching.Add(watchers)
	for i := range watchers {
		finished.Go(func() {
			started := sync.OnceFunc(watching.Done)
			defer started()
			var options []client.WatchOption
			if i%3 == 0 {
				options = append(options, client.Initial())
			}
			if i%4 == 0 {
				options = append(options, client.WithPrev())
			}
			next, last := 1, uint64(0)
			for f, err := range c.Watch(ctx, client.Key("n"), options...) {
				if err != nil {
					t.Error(i, err)
					return
				}
				if f.Kind == client.FrameSynced {
					started()
				}
				for _, e := range f.Events {
					n, err := strconv.Atoi(string(e.Item.Value))
					if err != nil || n != next || f.Revision <= last || (e.Prev != nil) != (i%4 == 0) {
						t.Errorf("watch %d: %q at revision %d, behind %d at %d", i, e.Item.Value, f.Revision, next-1, last)
						return
					}
					next, last = next+1, f.Revision
				}
				if next > writes {
					return
				}
			}
		})
	}
	watching.Wait()
	for i := range writes {
		if i == writes/2 {
			cluster.Kill(cluster.Leader())
		}
		_, err := writer.Put(ctx, "n", strconv.AppendInt(nil, int64(i+1), 10))
		require.NoError(t, err)
	}
	finished.Wait()
}

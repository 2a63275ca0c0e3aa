package etcdapi

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
)

// Watches that share a stream receive the same events as on separate streams, in whatever order they are served.
func TestWatchesGetTheSameEventsOnSharedAndSeparateStreams(t *testing.T) {
	t.Parallel()
	s, random := serve(t, Config{}), rand.New(rand.NewPCG(1, 2))
	c, k := s.client(nil), []byte("k")
	kinds := []*pb.WatchCreateRequest{
		{Key: k},
		{Key: k, RangeEnd: []byte("m")},
		{Key: k, PrevKv: true},
		{Key: k, Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}},
		{Key: k, Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE}},
		{Key: k, StartRevision: 40},
	}
	var alone []*steppedStream
	for _, r := range kinds {
		alone = append(alone, stepped(t, s, r))
	}
	together := stepped(t, s, slices.Repeat(kinds, 4)...)
	// catchUp serves all watches in random order.
	catchUp := func(ws *steppedStream) {
		for {
			due := ws.ready.drain()
			random.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] })
			if len(due) == 0 {
				return
			}
			for _, w := range due {
				ws.ready.push(w)
			}
			require.NoError(t, ws.serveReady())
		}
	}
	for range 30 {
		for range 1 + random.IntN(6) {
			key := []string{"k", "k", "l"}[random.IntN(3)]
			op := clientv3.OpPut(key, strings.Repeat("v", random.IntN(maxBatchBytes)))
			if random.IntN(4) == 0 {
				op = clientv3.OpDelete(key)
			}
			_, err := c.Do(soon(t), op)
			require.NoError(t, err)
		}
		catchUp(together)
	}
	require.Greater(t, together.joined, 10)
	for id := range int64(len(together.watches)) {
		ws := alone[int(id)%len(kinds)]
		catchUp(ws)
		require.NotEmpty(t, ws.events[0])
		require.Equal(t, ws.events[0], together.events[id], "watch %d", id)
	}
}

// Watches that share events keep their own fragment and progress options.
func TestGroupedWatchesKeepTheirOwnOptions(t *testing.T) {
	t.Parallel()
	const most = 4096
	s, k := serve(t, Config{MaxRequestBytes: most}), []byte("k")
	ws := stepped(t, s, &pb.WatchCreateRequest{Key: k}, &pb.WatchCreateRequest{Key: k, Fragment: true}, &pb.WatchCreateRequest{Key: k, ProgressNotify: true})
	for range 3 {
		_, err := s.client(nil).Put(soon(t), "k", strings.Repeat("v", most*2/5))
		require.NoError(t, err)
	}
	require.Empty(t, ws.step(t, ws.report), "a watch that is behind is told later")
	require.Equal(t, []string{
		"0: 3 events to 4",
		"1: 2 events to 4", "1: 1 events to 4",
		"2: 3 events to 4", "2: all to 4",
	}, ws.next(t))
	require.Positive(t, ws.joined)
	require.Equal(t, []string{"-1: all to 4"}, ws.step(t, ws.progress), "nothing is sent twice")
}

func TestTokenRevocationCancelsGroupedWatches(t *testing.T) {
	t.Parallel()
	s := serve(t, Config{})
	ws := stepped(t, s, slices.Repeat([]*pb.WatchCreateRequest{{Key: []byte("k")}}, 3)...)
	_, err := s.client(nil).Put(soon(t), "k", "v")
	require.NoError(t, err)
	require.True(t, ws.watches[0].hasSameEvents(ws.watches[2]))
	ws.caller = access.New(&trivetpb.APIToken{Id: 1}) // unknown to the store, as if revoked
	require.Empty(t, ws.step(t, ws.serveReady))
	for _, w := range ws.watches {
		require.True(t, w.ended)
	}
}

// noteEvents records the events of a response.
func (ws *steppedStream) noteEvents(r *pb.WatchResponse) {
	for _, e := range r.Events {
		ws.events[r.WatchId] = append(ws.events[r.WatchId], fmt.Sprint(e.Type, e.Kv.ModRevision, len(e.Kv.Value), e.PrevKv.GetModRevision()))
	}
}

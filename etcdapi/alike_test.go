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
)

// Watches of one stream that differ in one thing or in none, in any order, each get what they get on a stream of their own.
func TestWatchesThatShareAnswersGetWhatTheyGetAlone(t *testing.T) {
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
	// catchUp answers all watches without pauses, and returns how often one was like the one before it.
	catchUp := func(ws *steppedStream) (alike int) {
		for {
			ws.turns.mu.Lock()
			due := append(ws.turns.unpaced, ws.turns.news...)
			ws.turns.unpaced, ws.turns.news = due, nil
			ws.turns.mu.Unlock()
			random.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] })
			for i := 1; i < len(due); i++ {
				if due[i].isLike(due[i-1]) {
					alike++
				}
			}
			if len(due) == 0 {
				return alike
			}
			require.NoError(t, ws.answerDue())
		}
	}
	alike := 0
	for range 30 {
		for range 1 + random.IntN(6) {
			key := []string{"k", "k", "l"}[random.IntN(3)]
			op := clientv3.OpPut(key, strings.Repeat("v", random.IntN(togetherBytes)))
			if random.IntN(4) == 0 {
				op = clientv3.OpDelete(key)
			}
			_, err := c.Do(soon(t), op)
			require.NoError(t, err)
		}
		alike += catchUp(together)
	}
	require.Greater(t, alike, 30)
	for id := range int64(len(together.watches)) {
		ws := alone[int(id)%len(kinds)]
		catchUp(ws)
		require.NotEmpty(t, ws.events[0])
		require.Equal(t, ws.events[0], together.events[id], "watch %d", id)
	}
}

// noteEvents notes those of an answer.
func (ws *steppedStream) noteEvents(r *pb.WatchResponse) {
	for _, e := range r.Events {
		ws.events[r.WatchId] = append(ws.events[r.WatchId], fmt.Sprint(e.Type, e.Kv.ModRevision, len(e.Kv.Value), e.PrevKv.GetModRevision()))
	}
}

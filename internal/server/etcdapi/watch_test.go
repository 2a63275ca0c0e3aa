package etcdapi

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
)

// steppedStream is a stream driven by the test. It records event and progress responses.
type steppedStream struct {
	*watchStream
	told []string
	// events holds the events received by each watch.
	events map[int64][]string
	// joined counts the responses whose events were merged into one shared buffer.
	joined int
}

func stepped(t *testing.T, s *served, watches ...*pb.WatchCreateRequest) *steppedStream {
	ws := &steppedStream{events: map[int64][]string{}}
	ws.watchStream = s.api.newWatchStream(t.Context(), nil, ws)
	t.Cleanup(ws.close)
	for _, r := range watches {
		require.NoError(t, ws.create(r))
	}
	return ws
}

func (ws *steppedStream) SendMsg(m any) error {
	if parts, ok := m.(encodedWatch); ok {
		return ws.sendEncoded(parts)
	}
	switch r := m.(*pb.WatchResponse); {
	case len(r.Events) > 0:
		ws.noteEvents(r)
		ws.told = append(ws.told, fmt.Sprintf("%d: %d events to %d", r.WatchId, len(r.Events), r.Header.Revision))
	case !r.Created && !r.Canceled:
		ws.told = append(ws.told, fmt.Sprintf("%d: all to %d", r.WatchId, r.Header.Revision))
	}
	return nil
}

func (ws *steppedStream) sendEncoded(parts [][]byte) error {
	var r pb.WatchResponse
	if err := proto.Unmarshal(bytes.Join(parts, nil), &r); err != nil {
		return err
	}
	if len(parts) == 2 && r.Events[0].Kv.ModRevision < r.Header.Revision {
		ws.joined++
	}
	return ws.SendMsg(&r)
}

// step calls do and returns the responses that it sent.
func (ws *steppedStream) step(t *testing.T, do func() error) []string {
	ws.told = nil
	require.NoError(t, do())
	return ws.told
}

// next serves ready watches until one responds, and returns the responses.
func (ws *steppedStream) next(t *testing.T) []string {
	for ctx := soon(t); ; {
		select {
		case <-ws.ready.signal:
		case <-ctx.Done():
			require.Fail(t, "no watch gets a turn")
		}
		if told := ws.step(t, ws.serveReady); len(told) > 0 {
			return told
		}
	}
}

// A watch that is behind sends its events before a progress response, so that progress requests succeed under
// load.
func TestBusyWatchSendsPendingEventsBeforeProgress(t *testing.T) {
	t.Parallel()
	s := serve(t, Config{})
	ws := stepped(t, s, &pb.WatchCreateRequest{Key: []byte("busy"), ProgressNotify: true}, &pb.WatchCreateRequest{Key: []byte("quiet"), ProgressNotify: true})
	require.Empty(t, ws.step(t, ws.serveReady))
	_, err := s.client(nil).Put(soon(t), "busy", "1")
	require.NoError(t, err)
	require.Equal(t, []string{"1: all to 2"}, ws.step(t, ws.report), "a watch that is behind is not told how far it is")
	require.Equal(t, []string{"0: 1 events to 2", "-1: all to 2"}, ws.step(t, ws.progress))
	require.Equal(t, []string{"0: all to 2"}, ws.next(t), "it is told in its turn, and nothing is sent twice")
}

func TestWatchReportsNoProgressBeforeItsStartRevision(t *testing.T) {
	t.Parallel()
	s := serve(t, Config{})
	ws := stepped(t, s, &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 3, ProgressNotify: true})
	require.Empty(t, ws.step(t, ws.report))
	require.Empty(t, ws.step(t, ws.progress))
	_, err := s.client(nil).Put(soon(t), "other", "v")
	require.NoError(t, err)
	require.Equal(t, []string{"0: all to 2"}, ws.step(t, ws.report))
	require.Equal(t, []string{"-1: all to 2"}, ws.step(t, ws.progress))
}

// Events committed during a progress request are sent afterwards.
func TestEventsAfterAProgressResponseAreNotLost(t *testing.T) {
	t.Parallel()
	s := serve(t, Config{})
	ws, c := stepped(t, s, &pb.WatchCreateRequest{Key: []byte("k")}), s.client(nil)
	require.Empty(t, ws.step(t, ws.serveReady))
	for range 2 {
		_, err := c.Put(soon(t), "k", "v")
		require.NoError(t, err)
	}
	require.Equal(t, []string{"0: 1 events to 2"}, ws.step(t, func() error {
		all, err := ws.watches[0].sendThrough(2)
		require.True(t, all)
		return err
	}))
	require.Equal(t, []string{"0: 1 events to 3"}, ws.next(t))
}

func TestNoProgressResponseRightAfterAWatchIsCanceled(t *testing.T) {
	t.Parallel()
	ws := stepped(t, serve(t, Config{}), &pb.WatchCreateRequest{Key: []byte("k")})
	require.NoError(t, ws.watches[0].fail(&trivetpb.Problem{Code: trivetpb.Code_UNAUTHENTICATED}))
	require.False(t, ws.quietUntil.IsZero())
	ws.quietUntil = ws.quietUntil.Add(time.Hour) // however slow this test is
	require.Empty(t, ws.step(t, ws.progress))
	ws.quietUntil = time.Now()
	require.Equal(t, []string{"-1: all to 1"}, ws.step(t, ws.progress))
}

func TestWatchThatIsCatchingUpDoesNotStarveOtherWatches(t *testing.T) {
	t.Parallel()
	s := serve(t, Config{})
	c := s.client(nil)
	for _, key := range []string{"long", "long", "long", "short"} {
		_, err := c.Put(soon(t), key, strings.Repeat("x", maxBatchBytes/2)) // two do not fit in one response
		require.NoError(t, err)
	}
	ws := stepped(t, s, &pb.WatchCreateRequest{Key: []byte("long"), StartRevision: 2}, &pb.WatchCreateRequest{Key: []byte("short"), StartRevision: 2})
	require.Equal(t, []string{"0: 1 events to 2", "1: 1 events to 5"}, ws.step(t, ws.serveReady))
	require.Equal(t, []string{"0: 1 events to 3"}, ws.step(t, ws.serveReady))
	require.NoError(t, ws.cancel(0))
	require.Empty(t, ws.step(t, ws.serveReady), "nothing comes after the end")
	require.Equal(t, 1, s.node.Store().Watchers())
}

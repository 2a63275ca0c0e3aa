package differential

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// watchStream is a stream of watches. Its own watch, of a key that nobody writes, makes the
// server answer requests for progress when all other watches have ended.
type watchStream struct {
	stream   pb.Watch_WatchClient
	member   int
	cancel   context.CancelFunc
	received chan *pb.WatchResponse // closed after the last one
	end      error                  // why the stream ended; to be read once received is closed

	live map[int64]*pb.WatchCreateRequest // the open watches, as they were sent
	seen map[int64]*history
}

const (
	ownWatch    = 1 << 40
	ownWatchKey = "\x00\x00nobody writes this"
	// progressPause is between two requests for progress. The server does not answer one
	// while a watch is behind.
	progressPause = 20 * time.Millisecond
)

// history is what a watch has told since the last report.
type history struct {
	lines []string
	last  int64 // revision of the last event
	part  bool  // the last response was a fragment that others follow
}

func (t *target) openStream(member int) (*watchStream, error) {
	ctx, cancel := context.WithCancel(context.Background())
	stream, err := pb.NewWatchClient(t.conns[member]).Watch(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	s := &watchStream{stream: stream, member: member, cancel: cancel, received: make(chan *pb.WatchResponse), live: make(map[int64]*pb.WatchCreateRequest), seen: make(map[int64]*history)}
	go func() {
		defer close(s.received)
		for {
			r, err := stream.Recv()
			if err != nil {
				s.end = err
				return
			}
			if t.change != nil {
				t.change(r)
			}
			select {
			case s.received <- r:
			case <-ctx.Done():
				s.end = ctx.Err()
				return
			}
		}
	}()
	own := &pb.WatchCreateRequest{Key: []byte(ownWatchKey), WatchId: ownWatch}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: own}}); err != nil {
		cancel()
		return nil, err
	}
	return s, nil
}

func (t *target) closeStreams() {
	for n := range t.streams {
		t.closeStream(n)
	}
}

func (t *target) closeStream(n int) {
	t.streams[n].cancel()
	for range t.streams[n].received { // until its goroutine has ended
	}
	delete(t.streams, n)
}

func (w watch) send(ctx context.Context, t *target) string {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	s := t.streams[w.stream]
	if s == nil {
		var err error
		if s, err = t.openStream(w.member % len(t.conns)); err != nil {
			return errorText(err)
		}
		t.streams[w.stream] = s
	}
	t.catchUp(ctx, s.member) // a watch from now on is from what this member has applied
	r := t.request(w.request).(*pb.WatchRequest)
	// Which answer ends this step. A request that has none ends at once: what comes all the
	// same is in the next report of events.
	var ends func(*pb.WatchResponse) bool
	switch u := r.RequestUnion.(type) {
	case *pb.WatchRequest_CreateRequest:
		ends = func(a *pb.WatchResponse) bool { return a.Created && a.WatchId != ownWatch }
	case *pb.WatchRequest_CancelRequest:
		t.settle(ctx) // or the watch would have had its events, or not; or the server has ended it
		if _, ok := s.live[u.CancelRequest.WatchId]; ok {
			ends = func(a *pb.WatchResponse) bool { return a.Canceled && a.WatchId == u.CancelRequest.WatchId }
		}
	}
	if err := s.stream.Send(r); err != nil && !errors.Is(err, io.EOF) { // EOF: the end of the stream says why
		return errorText(err)
	}
	if ends == nil {
		return "sent"
	}
	for {
		select {
		case a, ok := <-s.received:
			if !ok {
				return "the stream ended: " + errorText(s.end)
			}
			if !ends(a) {
				s.take(t, a)
				continue
			}
			switch {
			case !a.Created:
				delete(s.live, a.WatchId)
			case !a.Canceled: // otherwise there is no new watch, and the id is of none
				s.live[a.WatchId] = r.GetCreateRequest()
			}
			return t.message(a)
		case <-ctx.Done():
			return "no answer"
		}
	}
}

// take adds a response to what its watch has told.
func (s *watchStream) take(t *target, a *pb.WatchResponse) {
	_, live := s.live[a.WatchId]
	if !live {
		return // progress, or of a watch that was forgotten
	}
	if a.Canceled {
		s.forget(a.WatchId)
	}
	h := s.seen[a.WatchId]
	if h == nil {
		h = &history{}
		s.seen[a.WatchId] = h
	}
	if a.Canceled {
		a.Header = nil // its revision depends on when the server came to it
		h.lines = append(h.lines, t.message(a))
		return
	}
	// How events are spread over responses is the server's choice, but for two promises: a
	// revision is not torn, except into fragments, and the header is not older than an event.
	if !h.part && len(a.Events) > 0 && a.Events[0].GetKv().GetModRevision() == h.last {
		h.lines = append(h.lines, "a revision in two responses")
	}
	h.part = a.Fragment
	for _, e := range a.Events {
		if string(e.GetKv().GetKey()) == filler {
			continue // revision 1, which has no event on a new cluster
		}
		h.last = e.GetKv().GetModRevision()
		if h.last > a.Header.GetRevision() {
			h.lines = append(h.lines, "an event that is newer than the header")
		}
		h.lines = append(h.lines, t.message(e))
	}
}

// forget ends a watch that would keep the server from reporting progress. In etcd such are
// those that it has ended itself, until the client agrees, and those that have not begun.
func (s *watchStream) forget(id int64) {
	delete(s.live, id)
	// If it fails the stream ends, which the next request shows.
	_ = s.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}})
}

func (events) send(ctx context.Context, t *target) string {
	if len(t.streams) == 0 {
		return "no watches"
	}
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	out := t.settle(ctx)
	for _, n := range slices.Sorted(maps.Keys(t.streams)) {
		s := t.streams[n]
		for _, id := range slices.Sorted(maps.Keys(s.seen)) {
			for _, line := range s.seen[id].lines {
				out = append(out, fmt.Sprintf("stream %d, watch %d: %s", n, id, line))
			}
			s.seen[id].lines = nil
		}
	}
	return strings.Join(out, "\n")
}

// settle waits until all watches have had all events, and returns what went wrong. A
// compaction would otherwise end those that are behind, or not: a matter of chance.
func (t *target) settle(ctx context.Context) (failures []string) {
	if len(t.streams) == 0 {
		return nil
	}
	now, err := pb.NewKVClient(t.conns[0]).Range(ctx, &pb.RangeRequest{Key: []byte{0}, CountOnly: true})
	if err != nil {
		return []string{errorText(err)}
	}
	for _, n := range slices.Sorted(maps.Keys(t.streams)) {
		if err := t.streams[n].await(ctx, t, now.Header.Revision); err != nil {
			failures = append(failures, fmt.Sprintf("stream %d: %v", n, err))
		}
	}
	return failures
}

// await takes responses until the server says that all watches of the stream have had
// every event up to a revision.
func (s *watchStream) await(ctx context.Context, t *target, revision int64) error {
	for id, w := range s.live {
		if w.StartRevision > revision {
			s.forget(id)
		}
	}
	ask := time.NewTicker(progressPause)
	defer ask.Stop()
	request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	_ = s.stream.Send(request) // if it fails the stream ends, which shows below
	for {
		select {
		case a, ok := <-s.received:
			if !ok {
				return fmt.Errorf("the stream ended: %s", errorText(s.end))
			}
			s.take(t, a)
			// A watch may have this id too, but progress has no events.
			if a.WatchId == -1 && !a.Canceled && len(a.Events) == 0 && a.Header.GetRevision() >= revision {
				return nil
			}
		case <-ask.C:
			_ = s.stream.Send(request)
		case <-ctx.Done():
			return errors.New("no progress")
		}
	}
}

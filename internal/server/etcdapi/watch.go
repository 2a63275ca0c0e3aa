package etcdapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

const (
	// noWatch is the watch ID of a response that does not belong to a single watch.
	noWatch = -1
	// progressInterval is the interval between progress notifications. Each stream adds up to 10% jitter.
	// etcd's default is ten minutes, but Kubernetes installers set 5 s.
	progressInterval = 5 * time.Second
	// quietAfterEnd is how long progress requests are ignored after a watch is canceled with a reason. etcd's Go
	// client panics if a progress response arrives before it has removed the watch: broadcastResponse sends on a
	// closed channel.
	quietAfterEnd = time.Second
)

// etcd's cancel reasons for an invalid watch.
const (
	reasonEmptyRange = "mvcc: watcher range is empty"
	reasonDuplicate  = "mvcc: duplicate watch ID provided on the WatchStream"
)

// watchStream multiplexes a client's watches. One goroutine serves it and owns its fields, so responses are sent
// in order, and none are produced while the client is not reading.
type watchStream struct {
	srv    *Server
	caller *access.Token
	ctx    context.Context
	call   *call
	out    sender
	// sent is the highest revision for which any watch has sent events.
	sent uint64

	watches map[int64]*watcher
	next    int64
	ready   readyQueue
	// reports triggers progress notifications. It is nil until a watch requests them.
	reports <-chan time.Time
	// quietUntil is the time until which progress requests get no response; see quietAfterEnd.
	quietUntil time.Time
}

// sender is the sending half of a grpc.ServerStream.
type sender interface{ SendMsg(m any) error }

// Watch serves a stream of watches until the client cancels it, the server shuts down or an error ends it.
func (s *Server) Watch(stream grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse]) error {
	caller, err := s.caller(stream.Context())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	ws := s.newWatchStream(ctx, caller, stream)
	defer ws.close()
	requests := make(chan *pb.WatchRequest)
	go receive(ctx, stream, requests, cancel)
	err = ws.serve(requests)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if errors.Is(err, context.Canceled) {
		return rpctypes.ErrGRPCWatchCanceled
	}
	return err
}

func (s *Server) newWatchStream(ctx context.Context, caller *access.Token, out sender) *watchStream {
	return &watchStream{srv: s, caller: caller, ctx: ctx, call: callOf(ctx), out: out, watches: map[int64]*watcher{}, ready: readyQueue{signal: make(chan struct{}, 1)}}
}

// close ends all watches.
func (ws *watchStream) close() {
	for _, w := range ws.watches {
		ws.remove(w)
	}
}

// remove ends a watch and frees its ID. Until it is removed, even a watch that has failed counts against
// MaxWatches.
func (ws *watchStream) remove(w *watcher) {
	w.close()
	delete(ws.watches, w.id)
	ws.srv.watching.Release(access.NameOf(ws.caller), watchCost(w.request))
}

// watchCost returns the units of MaxWatches that a watch uses: one, plus one per KiB of its request. MaxWatches
// thus also bounds the memory of watches.
func watchCost(r *pb.WatchCreateRequest) int64 { return 1 + int64(proto.Size(r))>>10 }

// serve handles requests and sends events until an error occurs.
func (ws *watchStream) serve(requests <-chan *pb.WatchRequest) (err error) {
	for err == nil {
		select {
		case r := <-requests:
			err = ws.do(r)
		case <-ws.ready.signal:
			err = ws.serveReady()
		case <-ws.reports:
			err = ws.report()
		case <-ws.ctx.Done():
			err = ws.ctx.Err()
			if ws.srv.isStopping() {
				err = cmp.Or(ws.reportAll(), err)
			}
		}
	}
	return err
}

// serveReady sends one response for each ready watch. A watch with more events returns to the end of the queue.
func (ws *watchStream) serveReady() error {
	due := slices.DeleteFunc(ws.ready.drain(), func(w *watcher) bool { return w.ended })
	// Serve watches that receive the same events as a group. Comparing adjacent watches is enough, because the
	// store wakes the watches of a range together.
	for rest := due; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[0].hasSameEvents(rest[n]) {
			n++
		}
		if err := ws.serveGroup(rest[:n]); err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// serveGroup serves watches that receive the same events, reading the events only once.
func (ws *watchStream) serveGroup(watches []*watcher) error {
	more, err := watches[0].sendNext(math.MaxUint64, watches[1:])
	for _, w := range watches {
		if err == nil && !more {
			err = w.report()
		}
		switch {
		case err != nil:
			return err
		case w.ended:
		case more:
			ws.ready.push(w)
		default:
			w.store.Notify(w.wake)
		}
	}
	return nil
}

// report sends a progress notification to each watch that requested them. A watch that is behind is notified
// after it catches up.
func (ws *watchStream) report() error {
	for _, w := range ws.watches {
		if w.reportDue = w.request.ProgressNotify; !w.ended && w.idle() {
			if err := w.report(); err != nil {
				return err
			}
		}
	}
	return nil
}

// reportAll sends every watch its pending events before a shutdown, and a progress notification if it needs one.
func (ws *watchStream) reportAll() error {
	stats := ws.srv.node.Store().Stats()
	now := max(stats.Revision, ws.sent)
	for _, w := range ws.watches {
		all, err := w.sendThrough(now)
		if err == nil && all && !w.ended && w.needsLastReport(stats.CompactRevision) {
			err = ws.send(&pb.WatchResponse{Header: ws.srv.header(now), WatchId: w.id})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// endForSnapshotLoad returns err, which ends the stream because the member is loading a snapshot. It first
// sends a progress notification to the idle watches that need one.
func (ws *watchStream) endForSnapshotLoad(err error) error {
	compacted := ws.srv.node.Store().Stats().CompactRevision
	for _, w := range ws.watches {
		if !w.ended && w.idle() && w.needsLastReport(compacted) {
			if w.reportDue = true; w.report() != nil {
				break
			}
		}
	}
	return err
}

// awaitCatchUp waits until the member has caught up with the cluster at least once since it started. Until then
// its store may be older than what it acknowledged before a restart, and a watch from the current revision
// would replay the past. It fails if a snapshot is still being loaded after a short wait, which also paces the
// client's attempts.
func (s *Server) awaitCatchUp(ctx context.Context) error {
	if s.caughtUp.Load() && !s.node.Store().Loading() {
		return nil
	}
	if _, err := s.node.AwaitRead(ctx, raftnode.ReadOptions{Consistency: raftnode.Bounded, MaxStaleness: math.MaxInt64}); err != nil {
		return errorOf(ctx, s.gate.Problem(err, false))
	}
	s.caughtUp.Store(true)
	return nil
}

// receive forwards the client's requests until the call ends. If the client only closes its sending side, its
// watches continue.
func receive(ctx context.Context, stream grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse], requests chan<- *pb.WatchRequest, end context.CancelCauseFunc) {
	for {
		r, err := stream.Recv()
		if err != nil {
			if err != io.EOF {
				end(err)
			}
			return
		}
		select {
		case requests <- r:
		case <-ctx.Done():
			return
		}
	}
}

// do handles one request.
func (ws *watchStream) do(r *pb.WatchRequest) error {
	switch r := r.RequestUnion.(type) {
	case *pb.WatchRequest_CreateRequest:
		return ws.create(r.CreateRequest)
	case *pb.WatchRequest_CancelRequest:
		return ws.cancel(r.CancelRequest.GetWatchId())
	case *pb.WatchRequest_ProgressRequest:
		return ws.progress()
	}
	return nil
}

// send sends a response without events.
func (ws *watchStream) send(r *pb.WatchResponse) error { return ws.out.SendMsg(r) }

func (ws *watchStream) refuse(reason string) error {
	return ws.send(&pb.WatchResponse{Header: ws.srv.headerNow(), WatchId: noWatch, Created: true, Canceled: true, CancelReason: reason})
}

func (ws *watchStream) create(r *pb.WatchCreateRequest) error {
	if r == nil {
		return nil
	}
	if len(r.Key) == 0 {
		r.Key = []byte{0} // the smallest key
	}
	if r.StartRevision < 0 {
		return ws.refuse(rpctypes.ErrCompacted.Error())
	}
	if p := ws.mayWatch(r.Key, r.RangeEnd); p != nil {
		return ws.refuse(errorOf(ws.ctx, p).Error())
	}
	if end := r.RangeEnd; len(end) > 0 && !(len(end) == 1 && end[0] == 0) && bytes.Compare(r.Key, end) >= 0 {
		return ws.refuse(reasonEmptyRange)
	}
	id := r.WatchId
	if id == 0 {
		for ws.watches[ws.next] != nil {
			ws.next++
		}
		id = ws.next
		ws.next++
	} else if ws.watches[id] != nil {
		return ws.refuse(reasonDuplicate)
	}
	if r.StartRevision == 0 || ws.srv.node.Store().Loading() {
		if err := ws.srv.awaitCatchUp(ws.ctx); err != nil {
			if ws.srv.node.Store().Loading() {
				return ws.endForSnapshotLoad(err)
			}
			return err
		}
	}
	if !ws.srv.watching.Take(access.NameOf(ws.caller), watchCost(r)) {
		return status.Error(codes.ResourceExhausted, "etcdserver: too many watches on this member")
	}
	w := newWatcher(ws, id, r)
	ws.watches[id] = w
	ws.ready.push(w)
	if r.ProgressNotify && ws.reports == nil {
		ws.reports = time.Tick(progressInterval + rand.N(progressInterval/10))
	}
	return ws.send(&pb.WatchResponse{Header: ws.srv.header(w.opened), WatchId: id, Created: true})
}

// mayWatch checks that the caller may currently read the key or range.
func (ws *watchStream) mayWatch(key, end []byte) *trivetpb.Problem {
	return ws.srv.gate.May(ws.caller, func(t *access.Token) *trivetpb.Problem { return mayRange(t, key, end) })
}

func (ws *watchStream) cancel(id int64) error {
	w := ws.watches[id]
	if w == nil {
		return nil
	}
	ws.remove(w)
	return ws.send(&pb.WatchResponse{Header: ws.srv.headerNow(), WatchId: id, Canceled: true})
}

// progress responds with a revision up to which every watch of the stream has sent all events. It sends pending
// events first, because a busy watch might otherwise never be up to date. It sends no response if a watch
// starts at a future revision, or before quietUntil; the client must then retry.
func (ws *watchStream) progress() error {
	now := max(ws.srv.node.Store().Revision(), ws.sent)
	for _, w := range ws.watches {
		if all, err := w.sendThrough(now); !all || err != nil {
			return err
		}
	}
	if time.Now().Before(ws.quietUntil) {
		return nil
	}
	return ws.send(&pb.WatchResponse{Header: ws.srv.header(now), WatchId: noWatch})
}

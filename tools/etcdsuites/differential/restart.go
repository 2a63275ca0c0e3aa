package differential

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// restart stops a member, writes through another one, and starts it again. The member's watches
// then resume where they ended, as a client's would. The reference gets the same requests but
// keeps running.
type restart struct {
	member int
	kill   bool // SIGKILL instead of SIGTERM
}

func (r restart) String() string {
	verb := "stop"
	if r.kill {
		verb = "kill"
	}
	return fmt.Sprintf("%s member %d, put a/1 and b, delete a/1, restart it and resume its watches", verb, r.member)
}

func (r restart) send(ctx context.Context, t *target) string {
	// One watch of all keys is always interrupted, whatever the sequence has opened.
	const firstOwnStream = 100
	everything := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true}
	answers := []string{r.watch(firstOwnStream+r.member, everything).send(ctx, t), events{}.send(ctx, t)}
	now, err := pb.NewKVClient(t.conns[r.member]).Range(ctx, &pb.RangeRequest{Key: []byte{0}, CountOnly: true})
	if err != nil {
		return errorText(err)
	}

	if err := r.stop(ctx, t); err != nil {
		return err.Error()
	}
	resumed := r.detachWatches(t, now.Header.Revision-t.before+1)
	for _, op := range []*pb.RequestOp{putOf("a/1", "missed"), putOf("b", "missed"), deleteOf("a/1", "")} {
		write := call{method: "KV/Txn", requests: []proto.Message{&pb.TxnRequest{Success: []*pb.RequestOp{op}}}, member: r.member + 1}
		answers = append(answers, write.send(ctx, t))
	}
	if err := r.start(ctx, t); err != nil {
		return err.Error()
	}

	for _, s := range append(resumed, events{}) {
		answers = append(answers, s.send(ctx, t))
	}
	if i := slices.IndexFunc(answers, unanswered); i >= 0 {
		return answers[i]
	}
	return strings.Join(answers, "\n")
}

func (r restart) watch(stream int, w *pb.WatchCreateRequest) step {
	return watch{stream: stream, member: r.member, request: &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: w}}}
}

// detachWatches closes the member's streams, and returns steps that resume their watches at a revision.
func (r restart) detachWatches(t *target, revision int64) (resumed []step) {
	for _, n := range slices.Sorted(maps.Keys(t.streams)) {
		s := t.streams[n]
		if s.member != r.member {
			continue
		}
		t.closeStream(n)
		for _, id := range slices.Sorted(maps.Keys(s.live)) {
			w := proto.CloneOf(s.live[id])
			w.WatchId, w.StartRevision = id, revision
			resumed = append(resumed, r.watch(n, w))
		}
	}
	return resumed
}

// stop returns once the member has exited and the others have a leader.
func (r restart) stop(ctx context.Context, t *target) error {
	if t.restartable == nil {
		return nil
	}
	if r.kill {
		t.restartable.Kill(r.member)
	} else if err := t.restartable.Stop(ctx, r.member); err != nil {
		return err
	}
	return t.restartable.Await(ctx, (r.member+1)%len(t.conns))
}

func (r restart) start(ctx context.Context, t *target) error {
	if t.restartable == nil {
		return nil
	}
	if err := t.restartable.Restart(ctx, r.member); err != nil {
		return err
	}
	// The old connections may not have noticed the restart, or may be backing off.
	t.http.CloseIdleConnections()
	t.conns[r.member].Close()
	return t.connect(r.member)
}

package differential

import (
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"trivet/etcdsuites/internal/cluster"
)

// wrongAnswers are mistakes that a server might make, each in the answers to one method.
var wrongAnswers = map[string]func(answer proto.Message){
	"counts one key too many": func(answer proto.Message) {
		if r, ok := answer.(*pb.RangeResponse); ok && r.Count > 2 {
			r.Count++
		}
	},
	"says never that there is more": func(answer proto.Message) {
		if r, ok := answer.(*pb.RangeResponse); ok {
			r.More = false
		}
	},
	"sorts the wrong way": func(answer proto.Message) {
		if r, ok := answer.(*pb.RangeResponse); ok {
			slices.Reverse(r.Kvs)
		}
	},
	"forgets the lease of what was there": func(answer proto.Message) {
		if r, ok := answer.(*pb.PutResponse); ok && r.PrevKv != nil {
			r.PrevKv.Lease = 0
		}
	},
	"has the revision before a delete": func(answer proto.Message) {
		if r, ok := answer.(*pb.DeleteRangeResponse); ok && r.Deleted > 0 {
			r.Header.Revision--
		}
	},
	"takes the other branch in an inner txn": func(answer proto.Message) {
		if r, ok := answer.(*pb.TxnResponse); ok {
			for _, op := range r.Responses {
				if inner := op.GetResponseTxn(); inner != nil {
					inner.Succeeded = !inner.Succeeded
				}
			}
		}
	},
	"keeps unknown leases alive": func(answer proto.Message) {
		if r, ok := answer.(*pb.LeaseKeepAliveResponse); ok && r.TTL == 0 {
			r.TTL = 1
		}
	},
	"loses the last of several events": func(answer proto.Message) {
		if r, ok := answer.(*pb.WatchResponse); ok && len(r.Events) > 1 {
			r.Events = r.Events[:len(r.Events)-1]
		}
	},
}

// The random requests find what is wrong, and only that: two etcds that answer alike until
// the answers of one are changed.
func TestWrongAnswersAreFound(t *testing.T) {
	p := pair{launch(t, cluster.Config{System: "etcd"}), launch(t, cluster.Config{System: "etcd"})}
	p[1].name = "etcd, answers changed"
	const sequences = 30
	for round := range uint64(3) {
		if m, _ := p.random(t, *seed, round); m != nil {
			t.Fatalf("found before anything was wrong: %s", m.report(p))
		}
	}
	for name, change := range wrongAnswers {
		t.Run(name, func(t *testing.T) {
			p[1].change = change
			defer func() {
				p[1].closeStreams() // whose goroutines use it
				p[1].change = nil
			}()
			for round := range uint64(sequences) {
				m, _ := p.random(t, *seed, round)
				if m == nil {
					continue
				}
				found := len(m.steps) // requests
				m = p.shrink(t.Context(), m, shrinkTime)
				t.Logf("found by request %d of sequence %d: %s", found, round, m.report(p))
				if len(m.steps) > 10 {
					t.Errorf("%d requests are left of %d", len(m.steps), found)
				}
				return
			}
			t.Errorf("not found by %d sequences", sequences)
		})
	}
}

package differential

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// pair is the two clusters that are compared. The first one is a real etcd.
type pair [2]*target

// each does something with both at the same time.
func (p pair) each(f func(i int, t *target)) {
	var wg sync.WaitGroup
	for i, t := range p {
		wg.Go(func() { f(i, t) })
	}
	wg.Wait()
}

// begin makes both ready for a sequence: empty, without leases and watches, at the same
// revision, and compacted there.
func (p pair) begin(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	var revisions [2]int64
	var errs [2]error
	p.each(func(i int, t *target) {
		// Again, if there is just no leader.
		for revisions[i], errs[i] = t.clear(ctx); status.Code(errs[i]) == codes.Unavailable && ctx.Err() == nil; revisions[i], errs[i] = t.clear(ctx) {
			time.Sleep(100 * time.Millisecond)
		}
	})
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	// At least one write, so that the revision is a new one on both.
	common := max(revisions[0], revisions[1]) + 2
	p.each(func(i int, t *target) { errs[i] = t.advance(ctx, revisions[i], common) })
	return errors.Join(errs[:]...)
}

func (t *target) clear(ctx context.Context) (revision int64, err error) {
	t.closeStreams()
	kv, lease := pb.NewKVClient(t.conns[0]), pb.NewLeaseClient(t.conns[0])
	if _, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte{0}, CountOnly: true}); err != nil { // so that all leases are known here
		return 0, fmt.Errorf("%s: read: %w", t.name, err)
	}
	all, err := lease.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	if err != nil {
		return 0, fmt.Errorf("%s: list leases: %w", t.name, err)
	}
	for _, l := range all.Leases {
		t.granted = append(t.granted, l.ID)
	}
	for _, id := range t.granted {
		_, _ = lease.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: id}) // most are in the list twice
	}
	t.granted, t.chosen = nil, nil
	r, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		return 0, fmt.Errorf("%s: delete everything: %w", t.name, err)
	}
	return r.Header.Revision, nil
}

// filler is the key that is written to come to a revision.
const filler = "filler"

// advance writes until the store is empty at a revision, and compacts it there.
func (t *target) advance(ctx context.Context, from, to int64) error {
	kv := pb.NewKVClient(t.conns[0])
	for ; from < to-1; from++ {
		if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte(filler)}); err != nil {
			return fmt.Errorf("%s: put: %w", t.name, err)
		}
	}
	r, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(filler)})
	if err != nil {
		return fmt.Errorf("%s: delete: %w", t.name, err)
	}
	if r.Header.Revision != to {
		return fmt.Errorf("%s: at revision %d after writes that should have led to %d", t.name, r.Header.Revision, to)
	}
	if _, err := kv.Compact(ctx, &pb.CompactionRequest{Revision: to}); err != nil {
		return fmt.Errorf("%s: compact: %w", t.name, err)
	}
	t.before, t.now = to-1, to
	return nil
}

// A mismatch is a sequence whose last step was answered differently.
type mismatch struct {
	steps   []step
	answers [2]string
}

// send sends one step to both, and returns how it was answered.
func (p pair) send(ctx context.Context, s step) (answers [2]string) {
	p.each(func(i int, t *target) { answers[i] = s.send(ctx, t) })
	return answers
}

// replay sends a sequence from the beginning, until the first answers that are not the
// same. It returns nil if there are none.
func (p pair) replay(ctx context.Context, steps []step) (*mismatch, error) {
	if err := p.begin(ctx); err != nil {
		return nil, err
	}
	for i, s := range steps {
		if answers := p.send(ctx, s); judge(s, answers) != same {
			return &mismatch{steps[:i+1], answers}, nil
		}
	}
	return nil, nil
}

// unexpected reports whether a mismatch is none that is meant to be.
func (m *mismatch) unexpected() bool {
	return m != nil && judge(m.steps[len(m.steps)-1], m.answers) == different
}

type verdict int

const (
	same verdict = iota
	different
	// onPurpose ends a sequence: what follows may differ too, because the state does.
	onPurpose
)

func judge(s step, answers [2]string) verdict {
	switch {
	case unanswered(answers[0]):
		return different // from the answer that a request should have, whatever the other one says
	case answers[0] == answers[1]:
		return same
	}
	for _, d := range Differences {
		if d.covers != nil && d.covers(s, answers[0], answers[1]) {
			return onPurpose
		}
	}
	return different
}

// unanswered reports whether an answer says only that there is none.
func unanswered(answer string) bool {
	return strings.HasPrefix(answer, "Unavailable") || strings.HasPrefix(answer, "DeadlineExceeded") || strings.HasPrefix(answer, "503")
}

// report shows a mismatch with what differs, for somebody who did not see the test run.
func (m *mismatch) report(p pair) string {
	var b strings.Builder
	fmt.Fprintf(&b, "answered differently, after %d requests on a new cluster:\n", len(m.steps)-1)
	for i, s := range m.steps {
		fmt.Fprintf(&b, "%4d  %v\n", i+1, s)
	}
	for i, a := range m.answers {
		fmt.Fprintf(&b, "  %s:\n      %s\n", p[i].name, strings.ReplaceAll(a, "\n", "\n      "))
	}
	return b.String()
}

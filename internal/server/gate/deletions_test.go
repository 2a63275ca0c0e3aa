package gate

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// storeNode applies proposals to a store, and reports problem as a member does, in the result.
type storeNode struct {
	Node
	state   *store.Store
	problem *trivetpb.Problem
}

func (n *storeNode) Store() *store.Store { return n.state }

func (n *storeNode) Propose(_ context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
	results, err := n.state.Apply(n.state.Index()+1, &trivetpb.Entry{Commands: commands})
	if err != nil {
		return nil, err
	}
	if n.problem != nil {
		results[0] = &trivetpb.Result{Problem: n.problem}
	}
	return results, nil
}

type deletionSite struct {
	node storeNode
	gate *Gate
	log  strings.Builder
}

func newDeletionSite() *deletionSite {
	s := &deletionSite{node: storeNode{state: storeAt(store.Level)}}
	s.gate = New(&s.node, false, slog.New(slog.NewTextHandler(&s.log, nil)))
	return s
}

func (s *deletionSite) do(op *trivetpb.Op) {
	_, _ = s.gate.commitAndCheckResults(context.Background(), []*trivetpb.Command{{Command: &trivetpb.Command_Op{Op: op}}})
}

// filled puts keys under a prefix, and returns the operation that deletes them.
func (s *deletionSite) filled(prefix string, keys int) *trivetpb.Op {
	for i := range keys {
		s.do(&trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: fmt.Append(nil, prefix, i)}}})
	}
	return &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: store.PrefixRange([]byte(prefix))}}}
}

func TestRangeDeletionIsLoggedWithThePrecedingRevisionAsRestorePoint(t *testing.T) {
	s := newDeletionSite()
	s.do(s.filled("empty/", 0))
	s.do(&trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{Else: []*trivetpb.Op{s.filled("skipped/", 1)}}}})
	require.Empty(t, s.log.String())

	deletion := s.filled("a\nlevel=ERROR \x1b[2J\xff/", 2)
	before := s.node.state.Revision()
	s.do(&trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{Then: []*trivetpb.Op{deletion}}}})
	require.Contains(t, s.log.String(), fmt.Sprintf(`msg="deleted a range of keys" prefix="a\nlevel=ERROR \x1b[2J\xff/" keys=2 revision=%d restore_to=%d`+"\n", before+1, before))

	deletion = s.filled(strings.Repeat("k", 1000), 1)
	before, s.node.problem = s.node.state.Revision(), &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: true}
	s.do(deletion)
	require.Regexp(t, fmt.Sprintf(`msg="may have deleted a range of keys" prefix=k{256}… restore_to=%d\n`, before), s.log.String())
}

func TestRangeDeletionLogIsRateLimitedButShowsNewPrefixesAndLargerDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDeletionSite()
		for i := range 100 {
			s.do(s.filled(fmt.Sprint("carts/", i, "/"), 1))
		}
		s.do(s.filled("users/", 1))
		require.Contains(t, s.log.String(), "prefix=users/ keys=1")
		for i := range 100 {
			s.do(s.filled(fmt.Sprint(i, "/"), 1))
		}
		require.Equal(t, deletionsPerSize, strings.Count(s.log.String(), "\n"))
		s.do(s.filled("carts/", 10))
		require.Contains(t, s.log.String(), "prefix=carts/ keys=10")

		time.Sleep(deletionWindow)
		s.do(s.filled("carts/later/", 1))
		require.Regexp(t, `prefix=carts/later/ .* omitted=92\n`, s.log.String())
	})
}

package store

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
)

// Reuse recycles results for later entries, so those cached for a session or an idempotency key must not share
// their memory.
func TestRecyclingResultMemoryLeavesCachedResultsIntact(t *testing.T) {
	put := func(key, value string) *trivetpb.Op {
		return &trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte(key), Value: []byte(value), Prev: true}}}
	}
	plainPut := func(key string) *trivetpb.Op {
		return &trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte(key)}}}
	}
	add := func(key string) *trivetpb.Op {
		return &trivetpb.Op{Op: &trivetpb.Op_Add{Add: &trivetpb.AddOp{Key: []byte(key), Delta: 3}}}
	}
	del := func(key string) *trivetpb.Op {
		return &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Key: []byte(key), Prev: true}}}
	}
	get := func(key string) *trivetpb.Op {
		return &trivetpb.Op{Op: &trivetpb.Op_Get{Get: &trivetpb.GetOp{Key: []byte(key)}}}
	}
	ops := func() []*trivetpb.Command {
		txn := func(ops ...*trivetpb.Op) *trivetpb.Command {
			return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{Then: ops}}}}}
		}
		one := func(op *trivetpb.Op) *trivetpb.Command {
			return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: op}}
		}
		return []*trivetpb.Command{
			one(put("a", "1")), one(put("a", "2")), one(add("n")), one(add("a" /* no number */)), one(del("a")), one(get("n")),
			one(plainPut("b")), txn(plainPut("c"), plainPut("d")), txn(put("b", "3"), put("c", "4")),
			txn(put("x", "1"), put("y", "1"), put("z", "1")), txn(add("n"), del("c"), get("b")), txn(add("b"), plainPut("c")),
		}
	}
	for _, kind := range []string{"node", "client", "key"} {
		t.Run(kind, func(t *testing.T) {
			s := New()
			index := uint64(0)
			apply := func(commands ...*trivetpb.Command) []*trivetpb.Result {
				index++
				results, err := s.Apply(index, &trivetpb.Entry{ClockMs: 1, Commands: commands})
				require.NoError(t, err)
				return results
			}
			var id uint64
			if kind != "key" {
				id = apply(openSession(60_000, kind == "node"))[0].GetSession().Session
			}
			identified := func() []*trivetpb.Command {
				list := ops()
				for i, c := range list {
					if kind == "key" {
						c.IdempotencyKey, c.Fingerprint = []byte{'k', byte(i)}, make([]byte, FingerprintBytes)
					} else {
						c.Session, c.Seq = id, uint64(i+1)
					}
				}
				return list
			}
			var first []*trivetpb.Result
			for _, r := range apply(identified()...) {
				first = append(first, proto.Clone(r).(*trivetpb.Result))
			}
			for range 3 {
				s.Reuse()
				apply(ops()...) // others, in the same memory
			}
			s.Reuse()
			again := apply(identified()...)
			for i, r := range again {
				require.True(t, r.Replayed)
				r.Replayed = false
				require.True(t, proto.Equal(first[i], r), "command %d: %v\nthe first time: %v", i, r, first[i])
				r.Replayed = true
			}
		})
	}
}

// Reused memory is empty, however much an entry needs.
func TestRecycledResultsCarryNoDataFromEarlierEntries(t *testing.T) {
	s := New()
	for i, n := range []int{1, 3, 200, 5000, 7, 200} {
		e := benchEntry(n, 10, 8)
		for c := range n {
			// The keys from 10 on do not exist.
			first, second := putCommand(benchKey(10+2*c), nil), putCommand(benchKey(11+2*c), nil)
			e.Commands = append(e.Commands, txnCommand(first.GetOp(), second.GetOp()))
			e.Commands = append(e.Commands, &trivetpb.Command{Command: &trivetpb.Command_LeaseKeepAlive{LeaseKeepAlive: &trivetpb.LeaseKeepAlive{Lease: 7}}})
		}
		results, err := s.Apply(uint64(i+1), e)
		require.NoError(t, err)
		require.Len(t, results, 3*n)
		for c, r := range results {
			if c < n {
				require.Positive(t, r.GetPut().GetVersion())
				require.Nil(t, r.Problem)
			} else if (c-n)%2 == 1 {
				require.Nil(t, r.Result)
				require.Equal(t, trivetpb.Code_LEASE_NOT_FOUND, r.Problem.Code)
			} else {
				require.Nil(t, r.Problem)
				require.False(t, r.GetTxn().Succeeded)
				require.Empty(t, r.GetTxn().Results)
			}
			require.False(t, r.Replayed)
		}
		s.Reuse()
		require.LessOrEqual(t, max(len(s.memory.of.of), len(s.memory.puts.of), len(s.memory.txns.of)), slabKept)
		for i := range s.memory.of.of {
			require.True(t, proto.Equal(&s.memory.of.of[i], &trivetpb.Result{}))
		}
	}
}

// Reuse does nothing unless the last call was Apply: the caller keeps the results of an earlier one.
func TestReuseAfterAdvanceDoesNothing(t *testing.T) {
	s := New()
	results, err := s.Apply(1, benchEntry(3, 10, 8))
	require.NoError(t, err)
	s.Advance(2)
	s.Reuse()
	_, err = s.Apply(3, benchEntry(3, 10, 8))
	require.NoError(t, err)
	for i, r := range results {
		require.EqualValues(t, i+2, r.Revision)
	}
}

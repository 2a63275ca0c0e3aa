package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// handedOver returns a store at a level, in which partition 0 of pool b has moved from one token to another.
func handedOver(t *testing.T, level uint64) (s *Store, former, current uint64) {
	s = New()
	apply(t, s, levelEntry(level))
	fine(t, s, 0, putPool("b", 1))
	fine(t, s, 0, join("b", "one", "h:1"))
	first, _, _ := s.PoolOwner("b", 0)
	fine(t, s, 0, join("b", "two", "h:1"))
	second, _, _ := s.PoolOwner("b", 0)
	require.Greater(t, second.Token, first.Token)
	return s, first.Token, second.Token
}

func keyedPutOf(token uint64) *trivetpb.Command {
	c := owning(opCommand(putOp("k", "v")), "b", 0, token)
	c.IdempotencyKey, c.Fingerprint = []byte("request"), make([]byte, FingerprintBytes)
	return c
}

func TestAFormerOwnersWriteDoesNotUseUpItsIdempotencyKey(t *testing.T) {
	s, former, current := handedOver(t, levels.Handover)
	refused(t, s, 0, trivetpb.Code_GUARD_FAILED, keyedPutOf(former))
	require.Empty(t, s.Fingerprints("request"))
	require.False(t, fine(t, s, 0, keyedPutOf(current)).Replayed)
	require.True(t, fine(t, s, 0, keyedPutOf(former)).Replayed, "a late copy learns the result")
}

func TestLevel10CachesAFormerOwnersFailure(t *testing.T) {
	s, former, current := handedOver(t, levels.Handover-1)
	refused(t, s, 0, trivetpb.Code_GUARD_FAILED, keyedPutOf(former))
	refused(t, s, 0, trivetpb.Code_GUARD_FAILED, keyedPutOf(current))
}

// A write that was reported as not applied must stay so, even if a late copy arrives when its guards hold.
func TestAGuardFailureIsCachedIfTheGuardCouldHoldLater(t *testing.T) {
	s, _, current := handedOver(t, levels.Handover)
	refused(t, s, 0, trivetpb.Code_GUARD_FAILED, keyedPutOf(current+2))
	fine(t, s, 0, join("b", "three", "h:1"))
	owner, _, _ := s.PoolOwner("b", 0)
	require.Equal(t, current+2, owner.Token)
	refused(t, s, 0, trivetpb.Code_GUARD_FAILED, keyedPutOf(current+2))

	s, _, current = handedOver(t, levels.Handover)
	locked := keyedPutOf(current)
	locked.Guards = append(locked.Guards, &trivetpb.Guard{Lock: []byte("l"), Token: 1})
	refused(t, s, 0, trivetpb.Code_GUARD_FAILED, locked)
	require.Len(t, s.Fingerprints("request"), 1)
}

package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// While a cluster is being secured, the same client has a token at some members and none at others.
func TestARetryIsRecognizedWithOrWithoutItsToken(t *testing.T) {
	withToken := func(c *trivetpb.Command) *trivetpb.Command { return by(shop, c) }
	without := func(c *trivetpb.Command) *trivetpb.Command { return c }
	for name, sign := range map[string][2]func(*trivetpb.Command) *trivetpb.Command{
		"secured first": {withToken, without}, "secured last": {without, withToken},
	} {
		t.Run(name, func(t *testing.T) {
			s, first, retry := teams(t, Level), sign[0], sign[1]
			own := fine(t, s, 0, first(openSession(1000, false))).GetSession().Session
			other := fine(t, s, 0, retry(openSession(1000, false))).GetSession().Session
			for i, identify := range []func(*trivetpb.Command) *trivetpb.Command{
				func(c *trivetpb.Command) *trivetpb.Command { return under(c, "key", "add") },
				func(c *trivetpb.Command) *trivetpb.Command { return in(c, own, 1, 0) },
				func(c *trivetpb.Command) *trivetpb.Command { return in(c, other, 1, 0) },
			} {
				result := fine(t, s, 0, first(identify(opCommand(addOp("n", 1)))), retry(identify(opCommand(addOp("n", 1)))))
				require.True(t, result.Replayed)
				require.EqualValues(t, i+1, result.GetAdd().Value)
			}
			// This makes a member try the fingerprints of the request's other forms.
			refused(t, s, 0, trivetpb.Code_IDEMPOTENCY_KEY_REUSED, retry(under(opCommand(addOp("n", 1)), "key", "batch")))

			place := fine(t, s, 0, acquire("lock", "", 1000, 0), first(under(acquire("lock", "", 1000, 500), "wait", "wait"))).GetLock().Holder.Token
			longer := acquire("lock", "", 1000, 900)
			longer.GetLockAcquire().Continues = []byte("wait")
			require.Equal(t, place, fine(t, s, 0, retry(longer)).GetLock().Holder.Token)
		})
	}
}

func TestCachedResultsReplayWithoutATokenButNotForAnotherTokenName(t *testing.T) {
	add := func(request string) *trivetpb.Command { return under(opCommand(addOp("n", 1)), "key", request) }
	s := teams(t, Level)
	require.True(t, fine(t, s, 0, by(shop, add("same")), add("same")).Replayed)
	require.False(t, fine(t, s, 0, by(bank, add("same"))).Replayed)

	s = teams(t, Level)
	fine(t, s, 0, by(shop, add("shop's")), by(bank, add("bank's")))
	for i, request := range []string{"shop's", "bank's"} {
		require.EqualValues(t, i+1, fine(t, s, 0, add(request)).GetAdd().Value)
	}
}

func TestLevel8DoesNotReplayATokensCachedResultToACallerWithoutAToken(t *testing.T) {
	add := func() *trivetpb.Command { return under(opCommand(addOp("n", 1)), "key", "add") }
	require.False(t, fine(t, teams(t, 8), 0, by(shop, add()), add()).Replayed, "released members would diverge")
}

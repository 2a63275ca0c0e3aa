package fair

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// exhaust takes all that the name can get, and returns how much that was.
func exhaust(b *Budget, name string) (n int64) {
	for b.Take(name, 1) {
		n++
	}
	return n
}

func TestSoleUserOfABudgetCanTakeExactlyItsLimit(t *testing.T) {
	for limit := range int64(50) {
		for _, name := range []string{"", "shop"} {
			b := NewBudget("slots", limit)
			require.Equal(t, limit, exhaust(b, name))
			b.Release(name, limit)
			require.Zero(t, b.Used())
			require.Empty(t, b.ledger.named)
		}
	}
}

func TestEachNewUserOfAnExhaustedBudgetGetsHalfOfTheRemainingReserve(t *testing.T) {
	b := NewBudget("slots", 256)
	for i, want := range []int64{256, 32, 16, 8, 4, 2, 1, 0} {
		require.Equal(t, want, exhaust(b, strconv.Itoa(i)))
	}
	require.Less(t, b.Used(), Ceiling(256))
}

func TestHeavyUsersAreReportedNearTheLimit(t *testing.T) {
	b := NewBudget("slots", 80)
	b.Take("shop", 40)
	b.Take("", 10)
	b.Take("bank", 9)
	require.Empty(t, HeavyUsers(b))
	b.Take("shop", 1)
	require.Equal(t, []Usage{{"slots", "shop", 41, 80}, {"slots", "", 10, 80}}, HeavyUsers(b))
}

func TestWaitReturnsWhenEnoughUnitsAreReleasedOrItsContextExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget("slots", 8)
		exhaust(b, "shop")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		time.AfterFunc(time.Second, func() { b.Release("shop", 1) })
		time.AfterFunc(2*time.Second, func() { b.Release("shop", 1) })
		require.True(t, b.Wait(ctx, "shop", 2))
		require.False(t, b.Wait(ctx, "shop", 1))
		require.EqualValues(t, 8, b.Used())
	})
}

func TestReleasedUnitsGoToTheOldestWaiterThatFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget("slots", 8)
		exhaust(b, "shop")
		served := make(chan string, 3)
		for _, w := range []struct {
			label string
			units int64
		}{{"large", 6}, {"first", 2}, {"second", 2}} {
			go func() {
				if b.Wait(t.Context(), "shop", w.units) {
					served <- w.label
				}
			}()
			synctest.Wait()
		}
		b.Release("shop", 2)
		require.Equal(t, "first", <-served)
		b.Release("shop", 6)
		require.Equal(t, "large", <-served)
		require.EqualValues(t, 8, b.Used())
	})
}

package cpu

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// There is no yield without a possible gain, nor for a while after a slow one that gained little.
func TestYielderSkipsYieldsForALoneCallerOrAfterASlowYield(t *testing.T) {
	var y Yielder
	require.False(t, y.due())
	y.Before(func() int { t.Error("it yields"); return 0 })
	y.Shared = 1
	require.False(t, y.due(), "a lone caller")
	y.Shared = 2
	require.True(t, y.due())
	y.took(yieldBudgetPerItem, 0)
	require.True(t, y.due())
	y.took(100*yieldBudgetPerItem, 99)
	require.True(t, y.due(), "as long as those who came may take")
	y.took(10*time.Millisecond, 3)
	for range yieldsToSkip {
		require.False(t, y.due(), "something else took long")
	}
	require.True(t, y.due())
	y.took(yieldBudgetPerItem+1, -1) // of a queue whose callers have given up
	require.False(t, y.due())
}

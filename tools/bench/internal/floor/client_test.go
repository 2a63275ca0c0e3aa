package floor

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// recorder is a leader that answers at once, with err if that is set.
type recorder struct {
	messages [][]byte
	err      error
}

func (r *recorder) Write(b []byte) (int, error) {
	r.messages = append(r.messages, slices.Clone(b))
	return len(b), nil
}

func (r *recorder) Read([]byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	return 1, nil
}

// putTogether has some callers of a new client each put the same value so many times. It returns their last errors.
func putTogether(leader *recorder, callers, absent, times int, value []byte) []error {
	c := NewClient(leader)
	defer c.Close()
	for range callers + absent {
		c.AddCaller()
	}
	errs := make([]error, callers)
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() {
			for range times {
				errs[i] = c.Put([]byte("k"), value)
			}
		})
	}
	wg.Wait()
	return errs
}

func TestABatchLeavesWithItsLastCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, began := &recorder{}, time.Now()
		require.NoError(t, errors.Join(putTogether(leader, 3, 0, 2, []byte("v"))...))
		require.Equal(t, slices.Repeat([][]byte{[]byte("\x00\x00\x00\x06kvkvkv")}, 2), leader.messages)
		require.Zero(t, time.Since(began))
	})
}

func TestABatchLeavesWithoutACallerThatIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, began := &recorder{}, time.Now()
		require.NoError(t, errors.Join(putTogether(leader, 2, 1, 1, []byte("v"))...))
		require.Len(t, leader.messages, 1)
		require.Equal(t, 2*patience, time.Since(began))
	})
}

func TestNoBatchIsLongerThanALeaderTakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := &recorder{}
		require.NoError(t, errors.Join(putTogether(leader, 6, 0, 1, make([]byte, fullBytes-lengthBytes-2))...))
		require.Len(t, leader.messages, 3)
		require.LessOrEqual(t, len(leader.messages[0]), maxMessage)
	})
}

func TestAnErrorIsEverybodysAndFinal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := &recorder{err: errors.New("timeout")}
		require.Equal(t, []error{leader.err, leader.err}, putTogether(leader, 2, 0, 2, nil))
		require.Len(t, leader.messages, 1)
	})
}

func TestALongPutIsRefused(t *testing.T) {
	leader := &recorder{}
	require.ErrorContains(t, putTogether(leader, 1, 0, 1, make([]byte, MaxValue+1))[0], "use shorter ones")
	require.Empty(t, leader.messages)
}

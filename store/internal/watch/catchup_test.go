package watch

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"trivet/store/internal/keyindex"

	"github.com/stretchr/testify/require"
)

func TestWatcherWaitsForACatchUpSlotWithoutBlockingWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var storeLock sync.RWMutex
		chain := keyindex.NewChain("k")
		history := History{Revision: 2, CompactRevision: 1, Changes: changeSlice{
			{chain, keyindex.NewVersion(nil, 2, 0, keyindex.Numbers{Create: 2, Number: 1}, nil)},
		}}
		h := NewHub(new(atomic.Uint64), func(read func(History) error) error {
			storeLock.RLock()
			defer storeLock.RUnlock()
			return read(history)
		})
		w, err := h.Watch(nil, 2)
		require.NoError(t, err)
		defer w.Close()
		for range cap(h.catchingUp) {
			h.catchingUp <- struct{}{}
		}
		got := make(chan *Frame, 1)
		go func() {
			f, _ := w.Next()
			got <- f
		}()
		synctest.Wait()
		require.Empty(t, got)
		require.True(t, storeLock.TryLock(), "the writer is not blocked")
		h.Publish(history)
		storeLock.Unlock()
		<-h.catchingUp
		require.EqualValues(t, 2, (<-got).Revision)
	})
}

type changeSlice []Change

func (s changeSlice) Len() int        { return len(s) }
func (s changeSlice) At(i int) Change { return s[i] }

package httpapi

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// Close must disconnect first, or some streams would get a final frame and others not.
func TestCloseDisconnectsStreamsWithoutAFinalFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharedDoor(t, Config{})
		w := d.watch("key=k", d.shop)
		w.next()
		endLife := d.srv.endLife
		d.srv.endLife = func() {
			endLife()
			synctest.Wait() // lets the handler respond if it still can
		}
		require.NoError(t, d.srv.Close())
		rest, err := io.ReadAll(w.in)
		require.Error(t, err)
		require.Empty(t, string(rest))
	})
}

package backup

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestARestoreTellsAnIdleClusterFromAStoppedBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWork(t)
		var idle time.Time
		for range 2 {
			w.start()
			w.write(5)
			time.Sleep(time.Hour)
			idle = time.Now()
			time.Sleep(2 * w.cfg.Every)
			require.NoError(t, w.stop())
			require.Len(t, w.to.of(idleDir), 1)
		}
		want, end := w.c.snapshot(t), w.requireLast()
		time.Sleep(time.Second)
		w.write(1)

		for _, m := range []Moment{{Time: idle}, {Revision: end.Revision}, {Index: end.Index}, {}} {
			var got bytes.Buffer
			_, err := w.archive().Restore(t.Context(), m, &got, nil)
			require.NoError(t, err, m)
			require.True(t, bytes.Equal(want, got.Bytes()), m)
		}
		for _, m := range []Moment{{Time: time.Now()}, {Revision: end.Revision + 1}, {Index: end.Index + 1}} {
			var got bytes.Buffer
			_, err := w.archive().Restore(t.Context(), m, &got, nil)
			require.ErrorContains(t, err, "the backup ends at revision", m)
			require.Zero(t, got.Len(), m)
		}
	})
}

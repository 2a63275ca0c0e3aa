package backup

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// Even if the leader's clock was wrong for a while, a restore to a time yields the state at that time, or
// offers choices on both sides of it.
func TestRestoreToATimeNeverYieldsAWrongStateAfterALeaderClockJump(t *testing.T) {
	longtest.Skip(t)
	const year = 365 * 24 * time.Hour
	for _, offset := range []time.Duration{0, 2 * time.Hour, -2 * time.Hour, year, -20 * year} {
		for _, wrong := range []int{1, 7, 25} { // entries written with the wrong clock; a segment has ten
			scenario(t, fmt.Sprint(offset, ",", wrong), func(t *testing.T, w *work) {
				w.cfg.FullEvery = 2 * time.Minute
				w.start()
				time.Sleep(1500 * time.Millisecond)
				began := time.Now()
				w.write(132)
				w.c.ahead = offset
				w.write(wrong)
				w.c.ahead = 0
				w.write(130 - wrong)
				require.NoError(t, w.stop())
				for _, i := range []int{50, 125, 131, 132, 134, 132 + wrong, 200, 255} {
					r, err := w.restore(Moment{Time: began.Add(time.Duration(i)*time.Second + time.Millisecond)})
					during := i >= 131 && i < 132+wrong
					switch {
					case offset != 0 && during:
						require.ErrorContains(t, err, "--index 133 (revision 265 ", i)
						require.ErrorContains(t, err, fmt.Sprintf("--index %d (", 133+wrong), i)
					case offset > 0 && i > 131 && i < 240: // until the next snapshot
						require.ErrorContains(t, err, fmt.Sprintf("--index %d (", i+2), i)
					default:
						require.NoError(t, err, i)
						require.EqualValues(t, i+2, r.Index)
					}
				}
			})
		}
	}
	scenario(t, "a repeated hour", func(t *testing.T, w *work) {
		w.start()
		time.Sleep(time.Second)
		w.write(30)
		at := time.Now().Add(-27 * time.Second)
		time.Sleep(time.Hour - 30*time.Second)
		w.c.ahead = -time.Hour
		w.write(20)
		require.NoError(t, w.stop())
		_, err := w.restore(Moment{Time: at})
		require.ErrorContains(t, err, "--index 5 (")
		require.ErrorContains(t, err, "--index 35 (")
	})
	scenario(t, "a clock that is still ahead", func(t *testing.T, w *work) {
		w.backUp(5)
		w.c.ahead = 2 * time.Hour
		w.backUp(20)
		_, err := w.restore(Moment{Time: time.Now().Add(-5 * time.Second)})
		require.ErrorContains(t, err, "--index 6 (")
		require.ErrorContains(t, err, "--index 26 (")
		r, err := w.restore(Moment{Time: w.c.entries[19].At})
		require.NoError(t, err, "a time by that clock")
		require.EqualValues(t, 20, r.Index)
	})
	scenario(t, "a one-off backup that is dated too early", func(t *testing.T, w *work) {
		w.backUp(20)
		at := w.c.entries[9].At
		time.Sleep(time.Hour)
		w.busyDay()
		w.redate(-1)
		r, err := w.restore(Moment{Time: at})
		require.NoError(t, err)
		require.EqualValues(t, 10, r.Index)
	})
}

func TestRestoreToATimeToleratesSmallClockSkewAndLaterClockJumps(t *testing.T) {
	scenario(t, "skew between leaders", func(t *testing.T, w *work) {
		w.backUp(20)
		w.c.ahead = -5 * time.Second
		w.backUp(20)
		for _, e := range w.c.entries[15:20] {
			r, err := w.restore(Moment{Time: e.At})
			require.NoError(t, err)
			require.Equal(t, e.Index, r.Index)
		}
	})
	scenario(t, "a wrong clock days after an idle night", func(t *testing.T, w *work) {
		w.backUp(5)
		night := time.Now().Add(4 * time.Hour)
		time.Sleep(8 * time.Hour)
		w.backUp(5)
		time.Sleep(72 * time.Hour)
		w.c.ahead = time.Hour
		w.backUp(5)
		w.c.ahead = 0
		w.backUp(5)
		r, err := w.restore(Moment{Time: night})
		require.NoError(t, err)
		require.EqualValues(t, 6, r.Index)
	})
}

// busyDay ends with a one-off backup that starts a new archive.
func (w *work) busyDay() {
	w.write(5)
	w.c.forget(w.c.state.Index() - 1)
	w.once()
}

func TestRestoreFindsTheNewestBackupDespitePrunedOrFailedBackups(t *testing.T) {
	for name, c := range map[string]struct {
		removed []string
		index   uint64 // 0 for an error
	}{
		"oldest pruned":         {[]string{firstArchive + "/"}, 16},
		"middle pruned":         {[]string{".2-gap/"}, 16},
		"only snapshots pruned": {[]string{firstArchive + "/full", ".2-gap/full"}, 16},
		"middle failed":         {[]string{".2-gap/full", ".2-gap/checks"}, 16},
		"newest failed":         {[]string{".3-gap/full", ".3-gap/checks"}, 11},
		"newest lost":           {[]string{".3-gap/full"}, 0},
	} {
		scenario(t, name, func(t *testing.T, w *work) {
			for range 3 {
				w.busyDay()
			}
			for _, part := range c.removed {
				w.remove(w.to.of(part)...)
			}
			r, err := w.restore(Moment{})
			require.Equal(t, c.index, r.Index, err)
			require.Equal(t, c.index == 0, err != nil)
			require.Equal(t, w.series(""), w.series(firstArchive))
		})
	}
	for removed, written := range map[string]int{"rollback/": 0, "rollback/full": 40} {
		scenario(t, "a rollback stays visible without "+removed, func(t *testing.T, w *work) {
			w.backUp(20)
			w.c.rollBack(t, 5, written)
			w.once()
			w.busyDay()
			w.remove(append(w.to.of(removed), w.to.of("rollback/checks")...)...)
			require.Len(t, w.series(""), 2)
		})
	}
}

func TestRestoreKeepsAnIndexCreatedOrDroppedAtTheRequestedRevision(t *testing.T) {
	create := &trivetpb.Command{Command: &trivetpb.Command_IndexCreate{IndexCreate: &trivetpb.IndexSpec{
		Name: "email", Prefix: []byte("users/"), Fields: []*trivetpb.IndexField{{Field: "/email"}}}}}
	drop := &trivetpb.Command{Command: &trivetpb.Command_IndexDrop{IndexDrop: &trivetpb.IndexDrop{Name: "email"}}}
	noted := put("noted", "")
	for name, entries := range map[string][][]*trivetpb.Command{
		"dropped next":              {{create}, {noted}, {drop}},
		"dropped in the same entry": {{create, noted, drop}},
		"created next":              {{noted}, {create}},
		"dropped while absent":      {{noted}, {drop}, {create}},
	} {
		for _, snapshot := range []bool{false, true} {
			scenario(t, fmt.Sprint(name, ",snapshot=", snapshot), func(t *testing.T, w *work) {
				w.start()
				time.Sleep(time.Second)
				for _, commands := range entries {
					w.c.apply(t, commands...)
				}
				if snapshot {
					w.once()
				}
				w.write(1)
				require.NoError(t, w.stop())
				var file bytes.Buffer
				r, err := w.archive().Restore(t.Context(), Moment{Revision: 2}, &file, nil)
				require.NoError(t, err)
				require.EqualValues(t, 1, r.Keys)
				require.NotZero(t, r.CreatedAt+r.DroppedAt)
				state := store.New()
				require.NoError(t, state.Restore(&file))
				v, err := state.View(0)
				require.NoError(t, err)
				defer v.Close()
				require.Len(t, v.Indexes(), 1)
			})
		}
	}
}

func TestForwardClockJumpDoesNotExpireBackupsEarly(t *testing.T) {
	scenario(t, "on the archiver and the leader", func(t *testing.T, w *work) {
		w.cfg.Keep, w.cfg.Every = 24*time.Hour, time.Minute
		w.backUp(5)
		w.once()
		before := slices.DeleteFunc(w.to.names(), func(name string) bool { return strings.Contains(name, idleDir) })
		time.Sleep(365 * 24 * time.Hour)
		w.start()
		w.write(5)
		time.Sleep(20 * time.Hour)
		require.Subset(t, w.to.names(), before)
		time.Sleep(6 * time.Hour)
		require.Less(t, time.Since(w.contents().fulls[0].At), 26*time.Hour, "expiry resumes")
	})
}

func TestOldBackupsExpireIfTheArchiverRunsOnlyOnceADay(t *testing.T) {
	scenario(t, "but not because of a clock jump", func(t *testing.T, w *work) {
		const day = 24 * time.Hour
		w.cfg.Keep = 3 * day
		for range 8 {
			time.Sleep(day)
			w.backUp(5)
		}
		before := w.contents().fulls
		require.Equal(t, 4*day, time.Since(before[0].At).Round(day))
		time.Sleep(365 * day)
		w.backUp(5)
		require.Subset(t, w.contents().fulls, before[1:])
	})
}

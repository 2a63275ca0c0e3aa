package wal

import (
	"os"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

// The newest file of the log must not be gone once it has an entry. Before that a crash may have kept it from being made.
func TestWALWithoutItsNewestSegment(t *testing.T) {
	with := func(t *testing.T, dir string, use func(*Log)) {
		l, err := Open(dir, hclog.NewNullLogger())
		require.NoError(t, err)
		use(l)
		require.NoError(t, l.Close())
	}
	for how, begin := range map[string]func(t *testing.T, dir string){
		"in a file that is made": func(t *testing.T, dir string) {
			require.NoError(t, os.Remove(tailSegmentIn(t, dir)))
			with(t, dir, func(l *Log) { require.NoError(t, l.StoreLog(walEntry(2))) })
		},
		"in a file that was there": func(t *testing.T, dir string) {
			with(t, dir, func(l *Log) { require.NoError(t, l.StoreLog(walEntry(2))) })
		},
		"by an earlier version": func(t *testing.T, dir string) {
			with(t, dir, func(l *Log) {
				require.NoError(t, l.StoreLog(walEntry(2)))
				require.NoError(t, l.Set(keyBegunSegment, nil))
			})
			with(t, dir, func(*Log) {})
		},
	} {
		for says, damage := range map[string]func(path string) error{
			"is missing": os.Remove,
			"is emptied": func(path string) error { return os.Truncate(path, 0) },
		} {
			t.Run(how+", "+says, func(t *testing.T) {
				dir := t.TempDir()
				with(t, dir, func(l *Log) {
					require.NoError(t, l.StoreLog(walEntry(1)))
					require.NoError(t, l.StoreLog(walEntry(2)))
					require.NoError(t, l.DeleteRange(2, 2)) // this begins a segment, which stays empty
				})
				begin(t, dir)
				path := tailSegmentIn(t, dir)
				require.NoError(t, damage(path))
				_, err := Open(dir, hclog.NewNullLogger())
				require.ErrorContains(t, err, path+" "+says)

				for _, accepts := range []bool{false, true} {
					_, err = Open(dir, hclog.NewNullLogger())
					require.ErrorContains(t, err, path)
					l, err := OpenToRecover(dir, hclog.NewNullLogger())
					require.NoError(t, err)
					require.ErrorContains(t, l.Lost(), path)
					if accepts {
						require.NoError(t, l.AcceptLoss())
					}
					require.NoError(t, l.Close())
				}
				with(t, dir, func(l *Log) { require.NoError(t, l.StoreLog(walEntry(2))) })
			})
		}
	}
}

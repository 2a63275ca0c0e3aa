package main

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestRecoveryIsSafeToGiveUpOnlyWhileNoVolumeHasChanged(t *testing.T) {
	dir := adminDir(t)
	synctest.Test(t, func(t *testing.T) {
		safe := 0
		for n := 2; ; n++ {
			f := newFake(t, dir, 3)
			f.lose(0, 1)
			f.failAt, f.applied = n/2, n%2 == 1
			_, err := f.plugin("recover --yes")
			if f.calls < f.failAt {
				require.NotZero(t, safe)
				return
			}
			f.failAt = 0
			if f.operation == "" {
				continue
			}
			changed := f.members["trivet-0"] == nil || f.members["trivet-0"] == f.volumes["trivet-0"]
			status, _ := f.plugin("status") // it speaks for a run that was killed
			_, other := f.plugin("scale 5 --yes")
			for _, said := range []string{err.Error(), status, other.Error()} {
				if changed {
					require.Contains(t, said, unsafeToGiveUp, "call %d", n/2)
					require.NotContains(t, said, "--replicas")
				} else {
					require.Regexp(t, "(?s)"+safeToGiveUp+".*--replicas 3|"+unsafeToGiveUp, said, "call %d", n/2)
				}
			}
			if f.survivor == "" && !changed {
				require.Contains(t, status, safeToGiveUp)
				safe++
			}
		}
	})
}

func TestSecondRecoveryRemembersTheVolumeThatTheFirstChanged(t *testing.T) {
	withFake(t, 3, func(t *testing.T, f *fake) {
		f.lose(0, 1)
		f.unreachable = "trivet-2"
		_, err := f.plugin("recover --yes")
		require.ErrorContains(t, err, unsafeToGiveUp)
		f.operation = ""
		_, err = f.plugin("recover trivet-0 --force --yes")
		require.ErrorContains(t, err, "no usable data")
		require.ErrorContains(t, err, unsafeToGiveUp+": the volume of trivet-2")
		require.NotContains(t, err.Error(), "--replicas")
		require.Zero(t, f.replicas)

		f.unreachable = ""
		_, err = f.plugin("recover --yes")
		require.NoError(t, err)
		out, err := f.plugin("status")
		require.NoError(t, err)
		require.NotContains(t, out, "Giving up")
	})
}

func TestRefusedRecoveryStartsTheMembersAgainAfterAnEarlierOneWasGivenUp(t *testing.T) {
	withFake(t, 3, func(t *testing.T, f *fake) {
		f.survivor = "trivet-2"
		f.lose(0, 1)
		_, err := f.plugin("recover trivet-0 --yes")
		require.ErrorContains(t, err, "no usable data")
		require.Equal(t, 3, f.replicas)
		require.Empty(t, f.survivor)
	})
}

package main

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestReplaceKeepsTheLastCopiesBesideAnEmptyCluster(t *testing.T) {
	withFake(t, 5, func(t *testing.T, f *fake) {
		f.bootstrapAgain()
		_, err := f.plugin("recover --yes")
		require.Error(t, err)
		assert.NotContains(t, err.Error(), "needs no recovery")
		for _, id := range f.pods()[3:] {
			data := f.volumes[id]
			_, _ = f.plugin("replace --yes " + id)
			assert.True(t, data == f.volumes[id], "the volume of %s is deleted", id)
		}
		out, err := f.plugin("recover trivet-4 --force --yes")
		require.NoError(t, err)
		require.Contains(t, out, "recovered from trivet-4")
	})
}

func TestRecordsOfAnAbandonedScaleDeleteNothingBesideAnEmptyCluster(t *testing.T) {
	withFake(t, 3, func(t *testing.T, f *fake) {
		f.unreachable = "trivet-4"
		_, err := f.plugin("scale 5 --yes")
		require.Error(t, err)
		f.unreachable = ""
		require.Len(t, f.running(), 5)
		f.bootstrapAgain()
		before := maps.Clone(f.volumes)
		for _, line := range []string{"scale 3", "scale 5", "replace trivet-3"} {
			_, err = f.plugin(line + " --yes")
			require.ErrorContains(t, err, "may have data that the cluster lacks", line)
			require.Equal(t, before, f.volumes, line)
		}
		out, err := f.plugin("recover trivet-4 --force --yes")
		require.NoError(t, err)
		require.Contains(t, out, "recovered from trivet-4")
	})
}

func TestForceReplacesAnUnlistedMember(t *testing.T) {
	withFake(t, 5, func(t *testing.T, f *fake) {
		delete(f.members, "trivet-4")
		_, err := f.plugin("replace trivet-4 --force --yes")
		require.NoError(t, err)
		require.Len(t, f.running(), 5)
	})
}

// Behind a DNS cache, the leader reaches a member only some time after it has joined.
func TestRepeatedReplaceKeepsTheVolumeOfAJoiningMember(t *testing.T) {
	withFake(t, 3, func(t *testing.T, f *fake) {
		f.lose(1)
		f.unreachable = "trivet-1"
		_, err := f.plugin("replace trivet-1 --yes")
		require.ErrorContains(t, err, "timed out")
		joining := f.volumes["trivet-1"]

		_, err = f.plugin("replace trivet-1 --yes")
		require.Same(t, joining, f.volumes["trivet-1"])
		require.ErrorContains(t, err, "--force")

		_, _ = f.plugin("replace trivet-1 --yes --force")
		require.NotSame(t, joining, f.volumes["trivet-1"])
		f.unreachable = ""
		_, err = f.plugin("replace trivet-1 --yes")
		require.NoError(t, err)
	})
}

// The operator did not finish a replacement, because the member became ready anyway. Its volume fails later.
func TestReplaceSaysAtOnceThatItOnlyWaits(t *testing.T) {
	withFake(t, 3, func(t *testing.T, f *fake) {
		f.lose(1)
		f.unreachable = "trivet-1"
		_, err := f.plugin("replace trivet-1 --yes")
		require.ErrorContains(t, err, "timed out")
		f.unreachable = ""
		out, err := f.plugin("status")
		require.NoError(t, err)
		assert.Contains(t, out, "trivet-1 is unfinished")

		f.lose(1)
		out, _ = f.plugin("replace trivet-1 --yes")
		assert.Regexp(t, `(?s)--force.*- waiting until`, out)
	})
}

func TestAdviceReplacesANewVolumeThatNeverJoins(t *testing.T) {
	withFake(t, 3, func(t *testing.T, f *fake) {
		f.lose(1)
		var faulty *fakeVolume
		run := func(ctx context.Context, args []string, stdin []byte, stdout, stderr io.Writer) error {
			err := f.run(ctx, args, stdin, stdout, stderr)
			if slices.Contains(args, "pvc/data-trivet-1") {
				faulty = f.volumes["trivet-1"]
				faulty.index = -1 // it cannot join
			}
			return err
		}
		err := f.pluginWith(run, nil, "replace trivet-1 --yes")
		require.ErrorContains(t, err, "timed out")
		line := "replace trivet-1 --yes"
		if strings.Contains(err.Error(), "delete secret/trivet-join") {
			f.delete("secret/trivet-join")
		} else if strings.Contains(err.Error(), "--force") {
			line += " --force"
		}
		_, err = f.plugin(line)
		require.NoError(t, err)
		require.NotSame(t, faulty, f.volumes["trivet-1"])
	})
}

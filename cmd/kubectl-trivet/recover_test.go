package main

import (
	"context"
	"errors"
	"io"
	"maps"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestResumedRecoveryRefusesAClusterThatServesAgain(t *testing.T) {
	withFake(t, 3, func(t *testing.T, f *fake) {
		original := maps.Clone(f.volumes)
		f.lose(0, 1)
		untilChosen := func(ctx context.Context, args []string, stdin []byte, stdout, stderr io.Writer) error {
			if strings.Contains(f.operation, "survivor") {
				return errors.New("interrupted")
			}
			return f.run(ctx, args, stdin, stdout, stderr)
		}
		require.Error(t, f.pluginWith(untilChosen, nil, "recover --yes"))

		// The volumes come back, the operator starts the members, and two of them commit more writes.
		f.volumes, f.replicas = maps.Clone(original), 3
		f.volumes["trivet-0"].index, f.volumes["trivet-1"].index = 900, 900
		require.True(t, f.hasQuorum())
		_, err := f.plugin("recover --yes")
		require.ErrorContains(t, err, "trivet/operation-")
		require.True(t, maps.Equal(original, f.volumes), "the volumes with the latest writes are deleted")
	})
}

func TestRecoveryInspectsVolumesBeyondTheReplicas(t *testing.T) {
	withFake(t, 5, func(t *testing.T, f *fake) {
		f.replicas = 3 // as after a client-side apply
		f.lose(0, 1)
		out, _ := f.plugin("recover --yes")
		require.False(t, strings.Contains(out, "recovered from trivet-2"), "trivet-3 and trivet-4 have later data")
	})
}

func TestRefusedRecoveryLeavesStoppedMembersStopped(t *testing.T) {
	withFake(t, 5, func(t *testing.T, f *fake) {
		f.replicas = 0
		f.lose(0, 1, 2)
		_, err := f.plugin("recover trivet-0 --yes")
		require.ErrorContains(t, err, "no usable data")
		require.Zero(t, f.replicas, "the empty initial members can now bootstrap a cluster")
	})
}

func TestRecoveryKeepsAnUnfinishedRotation(t *testing.T) {
	withFake(t, 3, func(t *testing.T, f *fake) {
		f.operation = `{"command":"` + rotateCommand + `","ca":"ab"}`
		f.lose(0, 1)
		_, err := f.plugin("recover trivet-0 --yes")
		require.ErrorContains(t, err, "no usable data")
		require.Contains(t, f.operation, rotateCommand)
		_, err = f.plugin("recover --yes")
		require.NoError(t, err)
		_, err = f.plugin("replace trivet-0 --yes")
		require.ErrorContains(t, err, "annotate statefulset/trivet trivet/operation-")
	})
}

func TestRecoveryStopsNothingIfTheQuorumReturnsBeforeTheConfirmation(t *testing.T) {
	withFake(t, 3, func(t *testing.T, f *fake) {
		stopped := false
		f.lose(0, 1)
		run := func(ctx context.Context, args []string, stdin []byte, stdout, stderr io.Writer) error {
			stopped = stopped || f.replicas == 0
			return f.run(ctx, args, stdin, stdout, stderr)
		}
		require.ErrorContains(t, f.pluginWith(run, yesAfter(func() { f.members = maps.Clone(f.volumes) }), "recover"), "needs no recovery")
		require.False(t, stopped, "a cluster that serves is stopped")
	})
}

func TestAdviceBesideAnEmptyClusterKeepsTheLatestData(t *testing.T) {
	withFake(t, 5, func(t *testing.T, f *fake) {
		f.bootstrapAgain()
		_, err := f.plugin("recover --yes")
		require.Error(t, err)
		advice := regexp.MustCompile(`recover trivet-\d( --force)?`).FindString(err.Error())
		_, err = f.plugin(advice + " --yes")
		require.ErrorContains(t, err, "trivet-4 has later data")
		_, err = f.plugin("recover trivet-4 --yes")
		require.NoError(t, err)
	})
}

func TestWrongNameDoesNotStopAClusterThatServes(t *testing.T) {
	withFake(t, 5, func(t *testing.T, f *fake) {
		delete(f.members, "trivet-3") // a shrink by hand has left their volumes
		delete(f.members, "trivet-4")
		f.replicas = 3
		stopped := false
		run := func(ctx context.Context, args []string, stdin []byte, stdout, stderr io.Writer) error {
			stopped = stopped || f.replicas == 0
			return f.run(ctx, args, stdin, stdout, stderr)
		}
		err := f.pluginWith(run, nil, "recover trivet-4 --yes")
		require.False(t, stopped, "a cluster that serves is stopped")
		require.ErrorContains(t, err, "--replicas 0")
	})
}

func TestAnotherSurvivorCanReplaceOneWhoseDataIsRejected(t *testing.T) {
	withFake(t, 5, func(t *testing.T, f *fake) {
		f.lose(0, 1, 2)
		other := f.volumes["trivet-3"]
		require.ErrorContains(t, f.pluginWith(f.run, strings.NewReader("y\nn\n"), "recover"), "not confirmed")
		f.operation = ""
		_, err := f.plugin("recover trivet-3 --force --yes")
		require.NoError(t, err)
		require.Same(t, other, f.members["trivet-3"])
		require.Len(t, f.running(), 5)
	})
}

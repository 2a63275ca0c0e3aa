package main

import (
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestLateConfirmationKeepsVolumesThatItDidNotName(t *testing.T) {
	withFake(t, 3, func(t *testing.T, f *fake) {
		f.lose(0, 1)
		var joined map[string]*fakeVolume
		_ = f.pluginWith(f.run, io.MultiReader(strings.NewReader("y\n"), yesAfter(func() {
			_, err := f.plugin("recover --yes") // as kubectl trivet exec advises in the second terminal
			assert.NoError(t, err)
			joined = maps.Clone(f.volumes)
		})), "recover")
		require.Len(t, joined, 3)
		require.True(t, maps.Equal(joined, f.volumes), "the volumes of ready voters are deleted")
	})
}

func TestClaimRecreatedDuringTheQuestionNeedsOnlyAnotherRun(t *testing.T) {
	withFake(t, 3, func(t *testing.T, f *fake) {
		f.lose(1)
		require.ErrorContains(t, f.pluginWith(f.run, yesAfter(func() { f.lose(1) }), "replace trivet-1"), "run the command again")
		require.NoError(t, f.pluginWith(f.run, strings.NewReader("y\n"), "replace trivet-1"))
	})
}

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

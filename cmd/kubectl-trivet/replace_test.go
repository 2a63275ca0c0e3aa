package main

import (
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

func TestForceReplacesAnUnlistedMember(t *testing.T) {
	withFake(t, 5, func(t *testing.T, f *fake) {
		delete(f.members, "trivet-4")
		_, err := f.plugin("replace trivet-4 --force --yes")
		require.NoError(t, err)
		require.Len(t, f.running(), 5)
	})
}

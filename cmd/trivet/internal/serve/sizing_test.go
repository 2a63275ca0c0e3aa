package serve

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestARestoreFitsInMemoryUnlessAFlagOverridesThat(t *testing.T) {
	var f sizingFlags
	require.EqualValues(t, 192, f.restoreBytes(512<<20)>>20)
	require.EqualValues(t, 4096, f.restoreBytes(0)>>20)
	require.NoError(t, f.quota.Set("1GiB"))
	require.EqualValues(t, 4096, f.restoreBytes(512<<20)>>20)
	require.NoError(t, f.maxRestore.Set("300MiB"))
	require.EqualValues(t, 300, f.restoreBytes(512<<20)>>20)
}

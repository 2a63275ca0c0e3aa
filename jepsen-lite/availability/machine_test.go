package availability

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStolenTimeCountsAsUsedAndWaitingForADiskDoesNot(t *testing.T) {
	used, err := cpuPercentBetween("cpu  100 100 100 100 100 100 100 100 0 0\n", "cpu  140 105 110 110 105 100 105 125 0 0\n")
	require.NoError(t, err)
	require.Equal(t, "**85%, saturated**", describeCPU(used))
}

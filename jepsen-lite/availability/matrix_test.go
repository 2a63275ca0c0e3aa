package availability

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTrialThatEndsBeforeItsMeasurementHasNoFigures(t *testing.T) {
	require.Empty(t, outcome{}.row(scenario{inSnapshot: true}).figures)
}

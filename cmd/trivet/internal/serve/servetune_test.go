package serve

import (
	"testing"

	"github.com/stretchr/testify/require"
)

type diskUse struct{ direct, snapshot bool }

func (d diskUse) LogDirect() bool      { return d.direct }
func (d diskUse) WritesSnapshot() bool { return d.snapshot }

func TestHoldsAProcessorIsFalseOnlyForDirectIOWithoutASnapshot(t *testing.T) {
	require.False(t, holdsAProcessor(diskUse{direct: true}))
	require.True(t, holdsAProcessor(diskUse{direct: true, snapshot: true}))
	require.True(t, holdsAProcessor(diskUse{}))
}

package raftnode

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

// Whoever ignores ErrNoSuccessor from Close must not miss a failure with it.
func TestNoSuccessorHidesNoFailure(t *testing.T) {
	require.NoError(t, graver(nil, nil))
	require.Equal(t, ErrNoSuccessor, graver(ErrNoSuccessor, nil))
	require.Equal(t, ErrNoSuccessor, graver(nil, ErrNoSuccessor))
	require.Equal(t, context.Canceled, graver(ErrNoSuccessor, context.Canceled))
	require.Equal(t, context.Canceled, graver(context.Canceled, ErrNoSuccessor))
	both := graver(context.Canceled, errStopped)
	require.ErrorIs(t, both, context.Canceled)
	require.ErrorIs(t, both, errStopped)
}

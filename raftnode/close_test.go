package raftnode

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

// A caller that ignores ErrNoSuccessor from Close must not miss another failure.
func TestErrNoSuccessorHidesNoOtherCloseError(t *testing.T) {
	require.NoError(t, joinCloseErrors(nil, nil))
	require.Equal(t, ErrNoSuccessor, joinCloseErrors(ErrNoSuccessor, nil))
	require.Equal(t, ErrNoSuccessor, joinCloseErrors(nil, ErrNoSuccessor))
	require.Equal(t, context.Canceled, joinCloseErrors(ErrNoSuccessor, context.Canceled))
	require.Equal(t, context.Canceled, joinCloseErrors(context.Canceled, ErrNoSuccessor))
	both := joinCloseErrors(context.Canceled, errStopped)
	require.ErrorIs(t, both, context.Canceled)
	require.ErrorIs(t, both, errStopped)
}

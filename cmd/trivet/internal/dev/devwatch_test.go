package dev

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// trivet dev goes on as long as a node does, also one that somebody started by hand.
func TestDevEndsWithTheLastNode(t *testing.T) {
	self, err := os.FindProcess(os.Getpid())
	require.NoError(t, err)
	gone, own, byHand := &devNode{absent: true}, &devNode{absent: true, process: self}, &devNode{}
	require.NoError(t, (&devCluster{nodes: []*devNode{gone, own}}).checkAnyLeft())
	require.NoError(t, (&devCluster{nodes: []*devNode{gone, byHand}}).checkAnyLeft())
	require.ErrorContains(t, (&devCluster{nodes: []*devNode{gone, gone}}).checkAnyLeft(), "no member is left")
}

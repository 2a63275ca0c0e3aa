package dev

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// trivet dev keeps running while any member does, including one that was started manually.
func TestDevExitsWithItsLastMember(t *testing.T) {
	self, err := os.FindProcess(os.Getpid())
	require.NoError(t, err)
	gone, own, byHand := &devNode{absent: true}, &devNode{absent: true, process: self}, &devNode{}
	require.NoError(t, (&devCluster{nodes: []*devNode{gone, own}}).checkAnyLeft())
	require.NoError(t, (&devCluster{nodes: []*devNode{gone, byHand}}).checkAnyLeft())
	require.ErrorContains(t, (&devCluster{nodes: []*devNode{gone, gone}}).checkAnyLeft(), "no member is left")
}

func TestEachElectionIsReportedOnce(t *testing.T) {
	var out strings.Builder
	n := &devNode{id: "n1"}
	c := &devCluster{out: &out, nodes: []*devNode{n}}
	for _, term := range []uint64{1, 1, 2, 2} {
		n.seen.status.Role, n.seen.status.Term = "leader", term
		c.reportLeader()
	}
	require.Equal(t, 2, strings.Count(out.String(), "n1  is the leader now"))
}

package admincmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/connect"
)

func TestStatusReportsLossOfQuorum(t *testing.T) {
	voter := func(id, health string) nodeRow {
		return nodeRow{Node: id, Health: health, member: &member{ID: id, Role: "voter", cluster: "c"}}
	}
	s := clusterStatus{Nodes: []nodeRow{voter("n1", healthUnreachable), voter("n2", healthNotReady), voter("n3", healthFailed)}}
	require.Equal(t, "of 3 voters, 2 are down (n1, n3): quorum is lost and writes are unavailable: start them again, or see trivet recover", s.describeDownVoters())
}

func TestStatusShowsAHeldLevel(t *testing.T) {
	held, finalized := new(connect.NodeStatus), new(connect.NodeStatus)
	held.HoldLevel = 12
	s := clusterStatus{Nodes: []nodeRow{{Node: "n1", Health: healthOK, Status: held}, {Node: "n2", Health: healthOK, Status: finalized}}}
	var out strings.Builder
	require.NoError(t, s.print(&out))
	require.Contains(t, out.String(), "n1: holds feature level 12 until trivet cluster finalize\n")
	require.NotContains(t, out.String(), "n2: holds")
}

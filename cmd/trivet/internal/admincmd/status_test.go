package admincmd

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStatusReportsLossOfQuorum(t *testing.T) {
	voter := func(id, health string) nodeRow {
		return nodeRow{Node: id, Health: health, member: &member{ID: id, Role: "voter", cluster: "c"}}
	}
	s := clusterStatus{Nodes: []nodeRow{voter("n1", healthUnreachable), voter("n2", healthNotReady), voter("n3", healthFailed)}}
	require.Equal(t, "of 3 voters, 2 are down (n1, n3): quorum is lost and writes are unavailable: start them again, or see trivet recover", s.describeDownVoters())
}

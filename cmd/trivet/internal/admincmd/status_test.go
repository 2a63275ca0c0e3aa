package admincmd

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStatusSaysThatAMajorityIsGone(t *testing.T) {
	voter := func(id, health string) nodeRow {
		return nodeRow{Node: id, Health: health, member: &member{ID: id, Role: "voter", cluster: "c"}}
	}
	s := clusterStatus{[]nodeRow{voter("n1", healthUnreachable), voter("n2", healthNotReady), voter("n3", healthFailed)}}
	require.Equal(t, "of 3 voters, 2 do not work (n1, n3): the others are no majority, and take no writes: start them again, or see trivet recover", s.gone())
}

package admincmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
)

func TestStatusPrintsOneLinePerTokenNameNearAResourceLimit(t *testing.T) {
	status := &connect.NodeStatus{HeavyUsers: []apijson.HeavyUser{{Resource: "sessions", Name: "shop", Held: 9, Limit: 10}}}
	s := clusterStatus{Nodes: []nodeRow{{Node: "n1", Status: status}, {Node: "n2"}, {Node: "n3", Status: status}}}
	var out strings.Builder
	require.NoError(t, s.print(&out))
	require.Contains(t, out.String(), `heavy user: token name "shop" holds 90% of the limit on sessions (n1, n3)`)
}

package admincmd

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/connect"
)

func TestStatusReportsLowDiskSpaceAndANearlyFullQuota(t *testing.T) {
	m, status := &member{}, &connect.NodeStatus{Role: "leader", Bytes: 50, QuotaBytes: 100}
	s := clusterStatus{Nodes: []nodeRow{{Node: "n1", Status: status, member: m}, {Node: "n2"}}}
	require.Empty(t, s.shortages())
	status.Bytes, m.Resources.DiskFreeBytes, m.Resources.DiskSizeBytes = 99, 1<<20, 1<<30
	require.Contains(t, s.shortages(), "n1: its disk is nearly full: 1 of 1024 MiB are free\n99% of the quota")
	m.Resources.DiskFreeBytes, m.Resources.DiskFull = 200<<20, true
	require.Contains(t, s.shortages(), "n1: its disk has no space for the next snapshot: 200 of 1024 MiB")
	m.Resources.DiskStalled = true
	require.Contains(t, s.shortages(), "n1: its disk is not responding")
}

func TestStatusDoesNotCallAMemberDownIfItsPeersReachIt(t *testing.T) {
	s := clusterStatus{Nodes: []nodeRow{{Node: "n2", Health: healthUnreachable, member: &member{Role: "voter", Healthy: true}}}}
	require.Equal(t, "n2 is running, but its API is unreachable from here", s.describeDownVoters())
}

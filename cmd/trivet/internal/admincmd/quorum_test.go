package admincmd

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/adminjson"
)

func TestQuorumCountsOnlyReadyVotersOfOneCluster(t *testing.T) {
	row := func(health, cluster string, m adminjson.Member) nodeRow {
		return nodeRow{Health: health, member: &member{Member: m, cluster: cluster}}
	}
	running := adminjson.Member{Role: "voter", Healthy: true}
	ok, slow, firewalled := row(healthOK, "c", running), row(healthNotReady, "c", running), row(healthUnreachable, "c", running)
	down, replica := row(healthUnreachable, "c", adminjson.Member{Role: "voter"}), row(healthOK, "c", adminjson.Member{Role: "replica"})
	for want, rows := range map[string][]nodeRow{
		"a healthy quorum (5 of 5 voters ready), and 2 more may fail.":  {ok, ok, ok, ok, ok},
		"a healthy quorum (3 of 3 voters ready), and 1 more may fail.":  {ok, firewalled, firewalled},
		"a healthy quorum (2 of 3 voters ready), but no more may fail.": {ok, ok, slow, replica},
		"no healthy quorum (2 of 4 voters ready): it needs 3.":          {ok, ok, down, down, replica},
	} {
		require.Equal(t, "The cluster has "+want, clusterStatus{rows}.quorum().String())
	}
	require.Nil(t, clusterStatus{[]nodeRow{{Health: healthUnreachable}}}.quorum())
	require.Nil(t, clusterStatus{[]nodeRow{ok, row(healthOK, "other", running), ok}}.quorum())
}

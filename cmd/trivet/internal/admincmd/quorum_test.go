package admincmd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
)

// statusOfRows gives each row's member its own ID, and lists it.
func statusOfRows(rows ...nodeRow) (s clusterStatus) {
	for i, n := range rows {
		if n.member != nil {
			m := *n.member
			m.ID = fmt.Sprint("n", i)
			n.member, s.members = &m, append(s.members, m)
		}
		s.Nodes = append(s.Nodes, n)
	}
	return s
}

func TestQuorumCountsOnlyReadyVotersOfOneCluster(t *testing.T) {
	row := func(health, cluster string, m apijson.Member) nodeRow {
		return nodeRow{Health: health, member: &member{Member: m, cluster: cluster}}
	}
	running := apijson.Member{Role: "voter", Healthy: true}
	ok, slow, firewalled := row(healthOK, "c", running), row(healthNotReady, "c", running), row(healthUnreachable, "c", running)
	down, replica := row(healthUnreachable, "c", apijson.Member{Role: "voter"}), row(healthOK, "c", apijson.Member{Role: "replica"})
	for want, rows := range map[string][]nodeRow{
		"a healthy quorum (5 of 5 voters ready), and 2 more may fail.":  {ok, ok, ok, ok, ok},
		"a healthy quorum (3 of 3 voters ready), and 1 more may fail.":  {ok, firewalled, firewalled},
		"a healthy quorum (2 of 3 voters ready), but no more may fail.": {ok, ok, slow, replica},
		"no healthy quorum (2 of 4 voters ready): it needs 3.":          {ok, ok, down, down, replica},
	} {
		require.Equal(t, "The cluster has "+want, statusOfRows(rows...).quorum().String())
	}
	require.Nil(t, statusOfRows(nodeRow{Health: healthUnreachable}).quorum())
	require.Nil(t, statusOfRows(ok, row(healthOK, "other", running), ok).quorum())
}

func TestQuorumCountsVotersThatHaveLostTheirData(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id := strings.Split(r.URL.Path, "/")[1]
		response := map[string]any{"node": id}
		if id <= "n3" { // the others run with empty data directories
			var members []apijson.Member
			for n := 1; n <= 5; n++ {
				members = append(members, apijson.Member{ID: fmt.Sprint("n", n), API: fmt.Sprint("http://", r.Host, "/n", n), Role: "voter", Healthy: n <= 3})
			}
			response["cluster"], response["ready"] = "c", true
			if strings.HasSuffix(r.URL.Path, "/cluster") {
				response["members"] = members
			}
		}
		_ = json.NewEncoder(w).Encode(response)
	}))
	defer server.Close()
	s := fetchClusterStatus(t.Context(), connect.NewRawClient(connect.Credentials{}), []string{server.URL + "/n1"}, time.Minute)
	require.Equal(t, "The cluster has a healthy quorum (3 of 5 voters ready), but no more may fail.", s.quorum().String())
}

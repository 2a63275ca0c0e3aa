package recovery

import (
	"fmt"
	"testing"

	"trivet/raftnode/internal/datadir"
	"trivet/raftnode/internal/raftconf"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// All survivors compute the same configuration, whether or not the old one had incarnations.
func TestAllSurvivorsComputeTheSameRecoveredConfiguration(t *testing.T) {
	peers := []Member{{ID: "n1", Addr: "a:1"}, {ID: "n2", Addr: "b:2"}, {ID: "n9", Addr: "c:3"}}
	before := func(incarnations ...string) raft.Configuration {
		var conf raft.Configuration
		for i, incarnation := range incarnations {
			id := fmt.Sprint("n", i+1)
			conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(id), Address: raftconf.ServerAddress(id+":1", incarnation, "")})
		}
		return conf
	}
	for _, c := range []struct {
		before raft.Configuration
		want   map[string]string
	}{
		{before("f1", "f2", "f3"), map[string]string{"n1": "f1", "n2": "f2"}},
		{before("f1", "", "f3"), map[string]string{"n1": "f1"}},
		{before("", "", ""), nil},
		{before("f1"), map[string]string{"n1": "f1"}},
	} {
		for _, id := range []*datadir.Identity{{ID: "n1", Incarnation: "f1"}, {ID: "n2", Incarnation: "f2"}} {
			conf := recoveredConfiguration(c.before, id, peers)
			require.Equal(t, c.want, raftconf.IncarnationsOf(conf), "%v by %s", c.before, id.ID)
			for i, s := range conf.Servers {
				require.Equal(t, peers[i], Member{ID: string(s.ID), Addr: raftconf.PeerOf(s)})
			}
		}
	}
}

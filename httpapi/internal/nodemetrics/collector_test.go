package nodemetrics

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"trivet/raftnode"
	"trivet/store"
)

// idleNode is a member with an empty store.
type idleNode struct{ data *store.Store }

func (idleNode) Stats() raftnode.Stats   { return raftnode.Stats{Term: 7} }
func (idleNode) Status() raftnode.Status { return raftnode.Status{} }
func (n idleNode) Store() *store.Store   { return n.data }

// gauges scrapes a collector, and returns the values by name and label values.
func gauges(t *testing.T, api APIState, queues ...store.QueueInfo) map[string]float64 {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(New(Sources{Node: idleNode{store.New()}, API: func() APIState { return api }, Queues: slices.Values(queues)}))
	families, err := registry.Gather()
	require.NoError(t, err)
	values := map[string]float64{}
	for _, family := range families {
		for _, m := range family.Metric {
			name := family.GetName()
			for _, label := range m.Label {
				name += " " + label.GetValue()
			}
			values[name] = m.GetGauge().GetValue()
		}
	}
	return values
}

func TestUnknownValuesAreAbsentRatherThanZero(t *testing.T) {
	got := gauges(t, APIState{})
	require.EqualValues(t, 7, got["trivet_raft_term"])
	for _, name := range []string{
		"trivet_certificate_expiry_timestamp_seconds", "trivet_token_remaining_seconds", "trivet_disk_free_bytes", "trivet_state_staleness_seconds",
	} {
		require.NotContains(t, got, name)
	}
}

func TestDrainingTokenExpiryAndHeavyUsersAreExportedAsGauges(t *testing.T) {
	got := gauges(t, APIState{Draining: true, TokenExpires: true, TokenRemainingMS: 90_000, HeavyUsers: []store.Usage{{Resource: "watches", Name: "shop", Held: 3, Limit: 4}}})
	require.Equal(t, 1.0, got["trivet_node_draining"])
	require.Equal(t, 90.0, got["trivet_token_remaining_seconds"])
	require.Equal(t, 0.75, got["trivet_heavy_user_ratio shop watches"])
}

func TestQueuesOverTheLabelLimitOrWithNonUTF8NamesAreAggregated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queues := []store.QueueInfo{{Name: "not UTF-8: \xff", Ready: 1, Paused: true}}
		for i := range labeledQueues + 2 {
			since := time.Now().Add(-time.Duration(i) * time.Second)
			queues = append(queues, store.QueueInfo{Name: fmt.Sprintf("q%03d", i), Ready: 2, ReadySinceMS: uint64(since.UnixMilli())})
		}
		got := gauges(t, APIState{}, queues...)
		require.Equal(t, 2.0, got["trivet_queue_jobs q099 ready"])
		require.NotContains(t, got, "trivet_queue_jobs q100 ready")
		require.Equal(t, 5.0, got["trivet_queue_jobs /others ready"])
		require.Equal(t, 101.0, got["trivet_queue_oldest_ready_seconds /others"])
		require.Equal(t, 1.0, got["trivet_queue_paused /others"])
	})
}

package httpapi

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPoolMetricsTrackInstancesPartitionsAndHandovers(t *testing.T) {
	d := openPool(t, `{"partitions":4,"handover":"10s","ttl":"1h","settle":"0s"}`)
	defer http.DefaultClient.CloseIdleConnections()
	d.join("a", `{"address":"h:1"}`, 201)
	d.join("b", `{"address":"h:2"}`, 201)
	require.Equal(t, 200, d.do("PUT", "/v1/pools/b/followers/slow", `{"revision":1,"down":[{"instance":"a"}]}`).status)
	it, _, _ := d.node.data.Get([]byte("pools/b/instances/b"))
	require.Equal(t, 200, d.do("PUT", "/v1/pools/b/followers/f", `{"revision":`+itoa(int(it.ModRevision))+`}`).status)
	figures := func() map[string]float64 {
		all := scrape(t, "http://"+d.addr)
		for name := range all {
			if len(name) < 12 || name[:12] != "trivet_pool_" {
				delete(all, name)
			}
		}
		return all
	}
	want := map[string]float64{
		"trivet_pool_instances{pool=b,state=ready}":      2,
		"trivet_pool_instances{pool=b,state=draining}":   0,
		"trivet_pool_partitions{pool=b,state=owned}":     2,
		"trivet_pool_partitions{pool=b,state=releasing}": 2,
		"trivet_pool_partitions{pool=b,state=free}":      0,
		"trivet_pool_late_releases{pool=b}":              0,
		"trivet_pool_ownerships_total{pool=b}":           4,
		"trivet_pool_instances_down{pool=b}":             1,
		"trivet_pool_followers{pool=b}":                  2,
		"trivet_pool_followers_behind{pool=b}":           1,
	}
	require.Equal(t, want, figures())
	d.node.advance(t, 6*time.Second)
	want["trivet_pool_late_releases{pool=b}"] = 2
	require.Equal(t, want, figures())
	d.node.advance(t, 4*time.Second) // nobody released them
	want["trivet_pool_late_releases{pool=b}"] = 0
	want["trivet_pool_partitions{pool=b,state=owned}"], want["trivet_pool_partitions{pool=b,state=releasing}"] = 4, 0
	want["trivet_pool_ownerships_total{pool=b}"] = 6
	want["trivet_pool_followers{pool=b}"], want["trivet_pool_followers_behind{pool=b}"] = 0, 0 // the followers' TTL has expired
	want["trivet_pool_instances_down{pool=b}"] = 0
	require.Equal(t, want, figures())
}

// The number of labels is bounded, regardless of the number of pools.
func TestPoolMetricLabelsAreBounded(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	defer http.DefaultClient.CloseIdleConnections()
	for i := range 103 {
		require.Equal(t, 201, d.do("PUT", fmt.Sprintf("/v1/pools/p%03d", i), `{"partitions":2}`).status)
	}
	all := scrape(t, "http://"+d.addr)
	require.EqualValues(t, 2, all["trivet_pool_partitions{pool=p099,state=free}"])
	require.NotContains(t, all, "trivet_pool_partitions{pool=p100,state=free}")
	require.EqualValues(t, 6, all["trivet_pool_partitions{pool=(others),state=free}"])
}

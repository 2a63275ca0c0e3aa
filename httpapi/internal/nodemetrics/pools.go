package nodemetrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"trivet/store"
)

// The first labeledPools pools, in name order, have their own series. The rest are summed under otherPools,
// which cannot be a pool's name.
const (
	labeledPools = 100
	otherPools   = "(others)"
)

// poolStats holds the statistics of one pool.
type poolStats struct {
	store.PoolInfo
	followers, behind, down int
}

// readPools returns the statistics of at most labeledPools pools, and the sum of the rest.
func (c *Collector) readPools(data *store.Store) []poolStats {
	infos := data.Pools()
	if len(infos) == 0 {
		return nil
	}
	v, err := data.View(0)
	if err != nil {
		return nil // a snapshot is being loaded
	}
	defer v.Close()
	all := make([]poolStats, 0, min(len(infos), labeledPools+1))
	for i := range infos {
		s := poolStats{PoolInfo: infos[i]}
		s.followers, s.behind, s.down = c.sources.Followers(v, s.Name)
		if i < labeledPools {
			all = append(all, s)
			continue
		}
		if i == labeledPools {
			all = append(all, poolStats{Name: otherPools})
		}
		all[labeledPools].add(&s)
	}
	return all
}

func (s *poolStats) add(o *poolStats) {
	s.Instances += o.Instances
	s.Draining += o.Draining
	s.Partitions += o.Partitions
	s.Owned += o.Owned
	s.Releasing += o.Releasing
	s.Late += o.Late
	s.Granted += o.Granted
	s.followers += o.followers
	s.behind += o.behind
	s.down += o.down
}

// definePools defines the metrics of pools.
func (c *Collector) definePools() {
	// perPool defines a metric with one value for each pool, or for each pool and state if there
	// are states.
	perPool := func(kind prometheus.ValueType, name, help string, values func(*poolStats) []int, states ...string) {
		labels := []string{"pool"}
		if len(states) > 0 {
			labels = append(labels, "state")
		}
		c.define(kind, name, help, func(s *sample, emit func(float64, ...string)) {
			for i := range s.pools {
				p := &s.pools[i]
				for j, value := range values(p) {
					if len(states) > 0 {
						emit(float64(value), p.Name, states[j])
					} else {
						emit(float64(value), p.Name)
					}
				}
			}
		}, labels...)
	}
	perPool(prometheus.GaugeValue, "trivet_pool_instances", "Instances in the pool, by state; drained instances also count as draining.",
		func(p *poolStats) []int { return []int{p.Instances - p.Draining, p.Draining} }, "ready", "draining")
	perPool(prometheus.GaugeValue, "trivet_pool_partitions", "Partitions of the pool, by state; free ones have no owner, and releasing ones are being handed over.",
		func(p *poolStats) []int { return []int{p.Owned - p.Releasing, p.Releasing, p.Partitions - p.Owned} }, "owned", "releasing", "free")
	perPool(prometheus.GaugeValue, "trivet_pool_late_releases", "Partitions whose handover has used more than half of its timeout.",
		func(p *poolStats) []int { return []int{p.Late} })
	perPool(prometheus.CounterValue, "trivet_pool_ownerships_total", "Partition assignments since the member started or loaded a snapshot.",
		func(p *poolStats) []int { return []int{int(p.Granted)} })
	perPool(prometheus.GaugeValue, "trivet_pool_instances_down", "Ready instances to which a load balancer sends no requests.",
		func(p *poolStats) []int { return []int{p.down} })
	perPool(prometheus.GaugeValue, "trivet_pool_followers", "Load balancers and other followers of the pool.",
		func(p *poolStats) []int { return []int{p.followers} })
	perPool(prometheus.GaugeValue, "trivet_pool_followers_behind", "Followers that have not applied the latest instance change.",
		func(p *poolStats) []int { return []int{p.behind} })
}

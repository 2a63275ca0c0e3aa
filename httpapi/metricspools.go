package httpapi

import (
	"github.com/prometheus/client_golang/prometheus"

	"trivet/store"
)

// labelledPools is how many pools have their own values, the first ones by name. The values of the
// others are added up under a label that cannot be the name of a pool.
const (
	labelledPools = 100
	otherPools    = "(others)"
)

// poolFigures holds the figures of one pool.
type poolFigures struct {
	store.PoolInfo
	followers, behind, down int
}

// poolsNow reads the figures of all pools.
func poolsNow(data *store.Store) []poolFigures {
	infos := data.Pools()
	if len(infos) == 0 {
		return nil
	}
	v, err := data.View(0)
	if err != nil {
		return nil // a snapshot is being loaded
	}
	defer v.Close()
	all := make([]poolFigures, 0, min(len(infos), labelledPools+1))
	for i := range infos {
		f := poolFigures{PoolInfo: infos[i]}
		f.followers, f.behind, f.down = followersBehind(v, f.Name)
		if i < labelledPools {
			all = append(all, f)
			continue
		}
		if i == labelledPools {
			all = append(all, poolFigures{PoolInfo: store.PoolInfo{Name: otherPools}})
		}
		all[labelledPools].add(&f)
	}
	return all
}

func (f *poolFigures) add(o *poolFigures) {
	f.Instances += o.Instances
	f.Draining += o.Draining
	f.Partitions += o.Partitions
	f.Owned += o.Owned
	f.Releasing += o.Releasing
	f.Late += o.Late
	f.Granted += o.Granted
	f.followers += o.followers
	f.behind += o.behind
	f.down += o.down
}

// followersBehind returns the number of the pool's followers, how many of them have not applied
// the last change of an instance, and how many instances any of them reports as down.
func followersBehind(v *store.View, pool string) (all, behind, down int) {
	followers := followersIn(v, pool)
	if len(followers) == 0 {
		return 0, 0, 0
	}
	last := uint64(0)
	for it := range v.Range(store.PrefixRange([]byte(instanceKey(pool, ""))), store.RangeOptions{}) {
		last = max(last, it.ModRevision)
	}
	instances := map[string]bool{}
	for _, f := range followers {
		for _, d := range f.Down {
			instances[d.Instance] = true
		}
		if f.applied() < last {
			behind++
		}
	}
	return len(followers), behind, len(instances)
}

// poolRows defines the metrics of pools.
func poolRows(row func(kind prometheus.ValueType, name, help string, collect func(*nodeFigures, func(float64, ...string)), labels ...string)) {
	// perPool defines a metric with one value for each pool, or for each pool and state if there
	// are states.
	perPool := func(kind prometheus.ValueType, name, help string, values func(*poolFigures) []int, states ...string) {
		labels := []string{"pool"}
		if len(states) > 0 {
			labels = append(labels, "state")
		}
		row(kind, name, help, func(f *nodeFigures, emit func(float64, ...string)) {
			for i := range f.pools {
				p := &f.pools[i]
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
		func(p *poolFigures) []int { return []int{p.Instances - p.Draining, p.Draining} }, "ready", "draining")
	perPool(prometheus.GaugeValue, "trivet_pool_partitions", "Partitions of the pool, by state; free ones have no owner, and releasing ones are being handed over.",
		func(p *poolFigures) []int { return []int{p.Owned - p.Releasing, p.Releasing, p.Partitions - p.Owned} }, "owned", "releasing", "free")
	perPool(prometheus.GaugeValue, "trivet_pool_late_releases", "Partitions whose handover has used more than half of its timeout.",
		func(p *poolFigures) []int { return []int{p.Late} })
	perPool(prometheus.CounterValue, "trivet_pool_ownerships_total", "Partition assignments since the member started or loaded a snapshot.",
		func(p *poolFigures) []int { return []int{int(p.Granted)} })
	perPool(prometheus.GaugeValue, "trivet_pool_instances_down", "Ready instances to which a load balancer sends no requests.",
		func(p *poolFigures) []int { return []int{p.down} })
	perPool(prometheus.GaugeValue, "trivet_pool_followers", "Load balancers and other followers of the pool.",
		func(p *poolFigures) []int { return []int{p.followers} })
	perPool(prometheus.GaugeValue, "trivet_pool_followers_behind", "Followers that have not applied the latest instance change.",
		func(p *poolFigures) []int { return []int{p.behind} })
}

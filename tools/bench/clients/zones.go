package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"trivet/bench/internal/systems"
)

const (
	roundTrip = 700 * time.Microsecond
	// The scripts use the same key and numbers of gets.
	zonesKey     = "zones"
	warmUp, gets = 1000, 1000
)

// zonesCell is a kind of get through one client.
type zonesCell struct {
	cluster systems.Cluster
	scheme  string
	work    string
}

func compareZones(ctx context.Context, dir string) error {
	env, clusters := systems.Env{Dir: dir, RoundTrip: roundTrip}, map[string]systems.Cluster{}
	for name, system := range map[string]systems.System{"trivet": systems.Trivet{Binary: *binary}, "redis": systems.Redis{}, "postgres": systems.Postgres{}} {
		cluster, err := start(ctx, system, env, name)
		if err != nil {
			return err
		}
		defer cluster.Close()
		clusters[name] = cluster
		if err := cluster.Load(ctx, 1, 1); err != nil { // creates PostgreSQL's table
			return err
		}
		c, err := cluster.Open(ctx, systems.Options{Connections: 1})
		if err != nil {
			return err
		}
		err = c.Put(ctx, zonesKey, fmt.Appendf(nil, `{"name":"%0200d"}`, 0))
		if c.Close(); err != nil {
			return err
		}
	}
	fmt.Println("| Client | Default, µs | Bounded, µs | Redis, µs | PostgreSQL, µs | Bounded over Redis |\n| --- | ---: | ---: | ---: | ---: | ---: |")
	for _, name := range clients {
		cells := []zonesCell{{clusters["trivet"], "http", "get"}, {clusters["trivet"], "http", "bounded"}, {clusters["redis"], "redis", "redis"}}
		if name == "Go" {
			cells = append(cells, zonesCell{cluster: clusters["postgres"]})
		}
		var measures []func() (float64, error)
		for _, cell := range cells {
			measures = append(measures, func() (float64, error) { return cell.meanMicroseconds(ctx, name) })
		}
		times, err := inTurns(measures...)
		if err != nil {
			return err
		}
		texts := make([]string, 4)
		for i, values := range times {
			texts[i] = fmt.Sprintf("%.0f (%.0f)", median(values), slices.Max(values))
		}
		fmt.Printf("| %s | %s | %s | %s | %s | %s |\n", name, texts[0], texts[1], texts[2], texts[3], ratio(times[1], times[2]))
	}
	return nil
}

// meanMicroseconds returns the mean time of a get, over a caller in each zone.
func (z zonesCell) meanMicroseconds(ctx context.Context, name string) (mean float64, _ error) {
	for zone := range systems.Members {
		seconds, err := z.seconds(ctx, name, zone)
		if err != nil {
			return 0, err
		}
		mean += 1e6 * seconds / gets / systems.Members
	}
	return mean, nil
}

func (z zonesCell) seconds(ctx context.Context, name string, zone int) (float64, error) {
	if name != "Go" {
		var endpoints []string
		for _, address := range z.cluster.AddressesFrom(zone) {
			endpoints = append(endpoints, z.scheme+"://"+address)
		}
		return script(ctx, name, endpoints, z.work, gets)
	}
	c, err := z.cluster.Open(ctx, systems.Options{Instance: zone, Connections: 1, Bounded: z.work == "bounded"})
	if err != nil {
		return 0, err
	}
	defer c.Close()
	get := func() error { _, err := c.Get(ctx, zonesKey); return err }
	if _, err := timed(warmUp, get); err != nil {
		return 0, err
	}
	return timed(gets, get)
}

package raftnode_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/httpapi"
	"trivet/internal/testing/longtest"
	"trivet/jepsen-lite/service"
	"trivet/raftnode"
)

// This is `make availability` in virtual time, which has no CPU limits or disk space. Seeds alternate between a
// fault on the leader and on a follower.
func TestAvailabilityUnderSingleMemberFaults(t *testing.T) {
	first, seeds := raftnode.SimSeeds(t, longtest.Size(1, 2))
	for name, fault := range map[string]func(raftnode.Sim, string){
		"kill":      raftnode.Sim.Kill,
		"pause":     func(s raftnode.Sim, id string) { s.Disconnect(id) },
		"isolated":  raftnode.Sim.Isolate,
		"one-way":   raftnode.Sim.CutOneWay,
		"loss":      raftnode.Sim.LosePackets,
		"slow-disk": raftnode.Sim.SlowDisk,
		"hung-disk": raftnode.Sim.HangDisk,
		"outage": func(s raftnode.Sim, _ string) {
			s.Disconnect("n1", "n2", "n3", "n4", "n5")
			time.Sleep(3 * time.Second) // virtual
			s.Disconnect()
		},
	} {
		for seed := first; seed < first+seeds; seed++ {
			t.Run(fmt.Sprint(name, "/seed=", seed), func(t *testing.T) {
				t.Parallel()
				members := 3
				if seed%5 == 4 {
					members = 5
				}
				grace := service.Grace
				if name == "loss" {
					grace *= 2 // it takes longer to tell from chance
				}
				raftnode.RunSim(t, members, seed, func(s raftnode.Sim) {
					checkAvailability(s, seed, grace, func() { fault(s, []string{s.Leader(), s.Follower()}[seed%2]) })
				})
			})
		}
	}
}

func checkAvailability(s raftnode.Sim, seed int, grace time.Duration, inject func()) {
	t := s.T
	var endpoints, addresses []string
	for _, n := range s.Nodes() {
		server, err := httpapi.New(n, httpapi.Config{Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		ln := s.ListenAPI(n.ID())
		go server.Serve(ln)
		go func() { <-n.Done(); server.Close() }() // as the process exits
		endpoints, addresses = append(endpoints, "http://"+ln.Addr().String()), append(addresses, ln.Addr().String())
	}
	var dials atomic.Int64
	balancer := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return s.Dial(ctx, network, addresses[(seed/2+int(dials.Add(1)))%len(addresses)])
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	loading, stop := context.WithCancel(ctx)
	defer stop()
	var loads sync.WaitGroup
	var from time.Time // set before stop
	for path, config := range map[string]client.Config{
		"direct":   {Endpoints: endpoints, DialContext: s.Dial},
		"balancer": {Endpoints: []string{"http://balancer:2"}, DialContext: balancer, DisableDiscovery: true},
	} {
		c, err := client.Open(ctx, config)
		require.NoError(t, err)
		defer c.Close()
		store := service.GoClient{Client: c}
		require.NoError(t, service.Prepare(ctx, store))
		holdings, err := service.Hold(ctx, c, path)
		require.NoError(t, err)
		loads.Go(func() {
			history := service.Load(loading, store, 30, uint64(seed<<8+len(path)))
			result := history.Between(from, time.Now())
			assert.True(t, result.MeetsTarget(), "%s: %v: %v", path, result, result.LastError)
			assert.NoError(t, holdings.Check(ctx), path)
		})
	}
	time.Sleep(2*time.Second + time.Duration(seed%25)*37*time.Millisecond) // virtual
	inject()
	from = time.Now().Add(grace)
	time.Sleep(grace + 9*time.Second) // virtual
	stop()
	loads.Wait()
}

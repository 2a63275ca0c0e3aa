package raftnode

import (
	"context"
	"net"
	"slices"
	"testing"
	"time"
)

// Sim gives tests that import httpapi a simulated cluster, with clients on a host of their own.
type Sim struct {
	T    *testing.T
	s    *sim
	rnd  *random
	hung chan struct{}
}

const clientHost = "clients"

var SimSeeds = simSeeds

func RunSim(t *testing.T, members, seed int, f func(Sim)) {
	runSim(t, members, func(c *Config) { c.AdvertiseAPI = "http://" + c.ID + ":2" }, func(s *sim) {
		sim := Sim{s.t, s, newRandom(int64(seed)), make(chan struct{})}
		defer close(sim.hung)
		s.net.Mu.Lock()
		s.net.Latency = func() time.Duration { return time.Duration(50+sim.rnd.Intn(300)) * time.Microsecond }
		s.net.Mu.Unlock()
		s.converge()
		f(sim)
	})
}

func (s Sim) Nodes() []*Node                   { return s.s.up() }
func (s Sim) Leader() string                   { return s.s.leader().ID() }
func (s Sim) Follower() string                 { return s.s.followers()[s.rnd.Intn(len(s.s.ids)-1)].ID() }
func (s Sim) ListenAPI(id string) net.Listener { return s.s.net.ListenAt(id, id+":2") }

func (s Sim) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	return s.s.net.Dial(ctx, clientHost, address)
}

func (s Sim) Kill(id string)     { s.s.crash(id) }
func (s Sim) Isolate(id string)  { s.s.isolate(id) }
func (s Sim) SlowDisk(id string) { s.s.delaySyncs(id, 200*time.Millisecond) }
func (s Sim) HangDisk(id string) { s.s.onDisk(id, func(d *simDisk) { d.Hang = s.hung }) }

// Disconnect cuts exactly these members off from peers and clients.
func (s Sim) Disconnect(ids ...string) {
	s.s.net.Set(append([]string{clientHost}, s.s.ids...), func(from, to string) bool {
		return slices.Contains(ids, from) || slices.Contains(ids, to)
	})
}

// CutOneWay cuts one direction of a link between the leader and a follower.
func (s Sim) CutOneWay(id string) {
	other := s.Leader()
	if other == id {
		other = s.Follower()
	}
	s.s.net.Set(s.s.ids, func(from, to string) bool { return from == id && to == other })
}

// LosePackets loses a tenth of the packets to a member.
func (s Sim) LosePackets(id string) {
	s.s.delayLinks(func(_, to string) time.Duration {
		if to != id {
			return 0
		}
		return retransmission(s.rnd, 10)
	})
}

package availability

import (
	"context"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"sync"
	"time"

	"trivet/jepsen-lite/cgroup"
	"trivet/jepsen-lite/nemesis"
	"trivet/jepsen-lite/service"
)

// scenario is a row of the matrix.
type scenario struct {
	name   string
	voters int
	tls    bool
	// leader and follower are injected in those members, and all in each. They return once the fault
	// is in place or, if it ends by itself, over.
	leader, follower, all fault
	// calm means that the scenario must not cause an election.
	calm bool
	// inSnapshot means that the faults begin while the leader sends a snapshot to the follower.
	inSnapshot bool
	// outage is added to the TTLs of the holdings, if it is longer than the default TTL allows for.
	outage time.Duration
}

type fault func(ctx context.Context, t *trial, id string) error

func scenarios() []scenario {
	list := []scenario{{name: "none", calm: true}}
	for _, f := range []struct {
		name   string
		inject fault
	}{
		{"kill", kill}, {"pause", pause}, {"isolated", isolate}, {"one-way", cutOneWay}, {"loss", losePackets},
		{"black-hole", dropLargePackets},
		{"slow-disk", slowDisk}, {"hung-disk", hangDisk}, {"full-disk", fillDisk}, {"slow-cpu", limitCPU(1)},
	} {
		list = append(list,
			scenario{name: "leader:" + f.name, leader: f.inject},
			scenario{name: "follower:" + f.name, follower: f.inject})
	}
	return append(list,
		scenario{name: "five:slow-disk+pause", voters: 5, leader: slowDisk, follower: pause},
		scenario{name: "five:isolated+slow-cpu", voters: 5, leader: isolate, follower: limitCPU(1)},
		scenario{name: "tls:leader:slow-disk", tls: true, leader: slowDisk},
		scenario{name: "tls:leader:isolated", tls: true, leader: isolate},
		scenario{name: "tls:follower:slow-cpu", tls: true, follower: limitCPU(1)},
		scenario{name: "snapshot:leader:lost", inSnapshot: true, leader: loseHost},
		scenario{name: "snapshot:leader:pause", inSnapshot: true, leader: pause},
		scenario{name: "after:disk-stall", all: stallDisk(7 * time.Second), outage: 7 * time.Second},
		scenario{name: "after:leader-stall", leader: stall(2 * time.Second)},
		scenario{name: "after:outage", all: stall(4 * time.Second)},
		scenario{name: "after:overload", all: overload, calm: true},
	)
}

func kill(_ context.Context, t *trial, id string) error  { return t.cluster.Kill(id) }
func pause(_ context.Context, t *trial, id string) error { return t.cluster.Pause(id) }

func stall(d time.Duration) fault {
	return func(ctx context.Context, t *trial, id string) error {
		return errors.Join(t.cluster.Pause(id), sleep(ctx, d), t.cluster.Resume(id))
	}
}

// isolate cuts a member off from its peers, but not from clients.
func isolate(_ context.Context, t *trial, id string) error {
	t.env.Links.Set(func(from, to string) nemesis.Rule { return nemesis.Rule{Cut: from == id || to == id} })
	return nil
}

// cutOneWay drops a member's packets to one peer. That link is between the leader and a follower.
func cutOneWay(_ context.Context, t *trial, id string) error {
	t.env.Links.Set(func(from, to string) nemesis.Rule {
		return nemesis.Rule{Cut: from == id && (to == t.leader || to == t.follower)}
	})
	return nil
}

// losePackets drops a tenth of the packets that peers and clients send to a member.
func losePackets(_ context.Context, t *trial, id string) error {
	rules := map[bool]nemesis.Rule{true: {Loss: 0.1}}
	t.env.Links.Set(func(_, to string) nemesis.Rule { return rules[to == id] })
	t.env.ClientLinks.SetClients(func(member string, inbound bool) nemesis.Rule { return rules[inbound && member == id] })
	return nil
}

// loseHost makes a member vanish without closing its connections.
func loseHost(ctx context.Context, t *trial, id string) error {
	t.env.ClientLinks.SetClients(func(member string, _ bool) nemesis.Rule { return nemesis.Rule{Cut: member == id} })
	return errors.Join(isolate(ctx, t, id), kill(ctx, t, id))
}

// dropLargePackets drops the full-sized packets between a member and its peers, and starts a write that needs one.
func dropLargePackets(ctx context.Context, t *trial, id string) error {
	rules := map[bool]nemesis.Rule{true: {MaxPacketBytes: 1400}}
	t.env.Links.Set(func(from, to string) nemesis.Rule { return rules[from == id || to == id] })
	ctx, cancel := context.WithTimeout(ctx, service.Quick)
	defer cancel()
	_, _ = t.admin.Put(ctx, "large", make([]byte, 2000)) // it may well time out
	return nil
}

func stallDisk(d time.Duration) fault {
	return func(ctx context.Context, t *trial, id string) error {
		return errors.Join(hangDisk(ctx, t, id), sleep(ctx, d), t.env.Disks.Slow(id, 0))
	}
}

var slowDisk, hangDisk = delaySyncs(200 * time.Millisecond), delaySyncs(time.Hour)

func delaySyncs(d time.Duration) fault {
	return func(_ context.Context, t *trial, id string) error {
		t.atEnd(func() error { return t.env.Disks.Slow(id, 0) })
		return t.env.Disks.Slow(id, d)
	}
}

func fillDisk(_ context.Context, t *trial, id string) error {
	t.cluster.ShrinkDisk(id, 130<<20)
	return nil
}

func limitCPU(percent int) fault {
	return func(_ context.Context, t *trial, id string) error {
		pid, err := t.cluster.PID(id)
		if err != nil {
			return err
		}
		lift, err := cgroup.LimitCPU(pid, percent)
		if err == nil {
			t.atEnd(lift)
		}
		return err
	}
}

// overload caps a member's CPU, so that the generator can outrun it, and floods it. The cap stays afterwards.
// The flood comes from the member's own host: passing through this process, it would stall the packets between the members.
func overload(ctx context.Context, t *trial, id string) error {
	if err := limitCPU(30)(ctx, t, id); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	flood := exec.CommandContext(ctx, self, FloodCommand, t.urls[id])
	if err := t.cluster.LaunchBeside(id, flood); err != nil {
		return err
	}
	return flood.Wait()
}

// FloodCommand is the argument, before a URL, with which this program must call Flood.
const FloodCommand = "flood"

// Flood overloads a member over plain HTTP for five seconds.
func Flood(ctx context.Context, url string) {
	const callers = 1000
	transport := &http.Transport{MaxIdleConnsPerHost: callers}
	defer transport.CloseIdleConnections()
	member := service.HTTP{Transport: transport, URL: url}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var flood sync.WaitGroup
	for range callers {
		flood.Go(func() {
			for ctx.Err() == nil {
				call, cancel := context.WithTimeout(ctx, service.Deadline)
				_ = member.Put(call, "flood") // failures are expected
				cancel()
			}
		})
	}
	flood.Wait()
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}

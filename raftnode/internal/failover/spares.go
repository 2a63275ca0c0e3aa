package failover

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
)

// sparesInterval is how often spare streams are replenished. An election uses them up, and refilling them at
// once would compete with the new leader for CPU.
const sparesInterval = time.Second

// keepSpares maintains spare streams from this voter to the others (peer/spares.go) while a leader is known.
func (f *Monitor) keepSpares() {
	tick := time.NewTicker(sparesInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-f.ctx.Done():
			return
		}
		conf := f.member.Configuration()
		if self, listed := raftconf.ServerOf(conf, f.cfg.ID); !listed || self.Suffrage != raft.Voter || f.member.Forming() {
			continue
		}
		for _, s := range conf.Servers {
			id := string(s.ID)
			for enough := id == f.cfg.ID || s.Suffrage != raft.Voter; !enough && f.member.LeaderID() != "" && f.liveness.isConnected(id); {
				ctx, cancel := context.WithTimeout(f.ctx, peer.DialTimeout)
				var err error
				enough, err = f.cfg.Port.AddSpare(ctx, id)
				cancel()
				if !f.liveness.isConnected(id) {
					f.cfg.Port.DropSpares(id) // the process may have died after the dial
				}
				if err != nil {
					break // retry at the next tick
				}
			}
		}
	}
}

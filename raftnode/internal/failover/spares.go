package failover

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
)

// sparesInterval is the pause between two looks for missing spare streams. They are missing after an election,
// and the new leader needs the processor for better things then.
const sparesInterval = time.Second

// keepSpares has spare streams from each voter to the others (peer/spares.go), while there is a leader.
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
					f.cfg.Port.DropSpares(id) // its process has died, perhaps after it was dialled
				}
				if err != nil {
					break // the liveness stream, or the next look, finds out more
				}
			}
		}
	}
}

package diskguard

import (
	"errors"
	"syscall"
	"time"
)

// userQuota is a file system quota on the member's log and snapshots, inferred from their size when a write
// failed with EDQUOT. statfs shows neither user and group quotas nor their increase, so the inferred limit
// expires.
type userQuota struct {
	bytes uint64
	until time.Time
}

const userQuotaLifetime = time.Minute

// noteQuota records a userQuota if err is EDQUOT. removed is the number of bytes that the failed operation had
// written and has since deleted.
func (g *Guard) noteQuota(err error, removed uint64) {
	if errors.Is(err, syscall.EDQUOT) {
		log, snapshots := g.usage()
		g.quota.Store(&userQuota{log + snapshots + removed, time.Now().Add(userQuotaLifetime)})
	}
}

// space returns Config.Space, with the free space capped by the inferred userQuota, if there is one.
func (g *Guard) space() (free, size uint64) {
	free, size = g.cfg.Space()
	if q := g.quota.Load(); q != nil && time.Now().Before(q.until) {
		if g.freeingSpace() { // removed files still count toward the quota, but not toward the usage
			return 0, size
		}
		log, snapshots := g.usage()
		free = min(free, minus(q.bytes, log+snapshots))
	}
	return free, size
}

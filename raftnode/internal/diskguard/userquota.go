package diskguard

import (
	"errors"
	"syscall"
	"time"
)

// userQuota is a limit on the member's log and snapshots that was inferred from EDQUOT. statfs shows neither user and
// group quotas nor their increase, so the limit expires.
type userQuota struct {
	bytes uint64
	until time.Time
}

const userQuotaLifetime = time.Minute

// noteQuota records a quota if a write failed for one. removed is what it had written, and has removed since.
func (g *Guard) noteQuota(err error, removed uint64) {
	if errors.Is(err, syscall.EDQUOT) {
		log, snapshots := g.usage()
		g.quota.Store(&userQuota{log + snapshots + removed, time.Now().Add(userQuotaLifetime)})
	}
}

// space is Config.Space within the user's quota.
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

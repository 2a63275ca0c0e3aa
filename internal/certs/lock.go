package certs

import (
	"context"
	"time"

	"trivet/internal/dirlock"
)

// lockWait is the maximum time to wait for the directory lock. It is far longer than a renewal takes.
const lockWait = 5 * time.Second

// lock serializes access to the directory's files between CLI commands and the running member. If it cannot get
// the lock, the caller continues without it: a stuck process must not keep a member from starting, or let its
// certificate expire.
func (f *MemberDir) lock(ctx context.Context) (unlock func()) {
	ctx, cancel := context.WithTimeout(ctx, lockWait)
	defer cancel()
	unlock, err := dirlock.Lock(ctx, f.Dir)
	if err != nil {
		return func() {}
	}
	return unlock
}

// current rereads the directory and returns the new contents if its CA was replaced after Open. If the CA is
// unchanged or the read fails, it returns f. The caller holds the lock.
func (f *MemberDir) current() *MemberDir {
	now := &MemberDir{Dir: f.Dir}
	if now.read(f.ID) != nil || now.CA.Cert.Equal(f.CA.Cert) {
		return f
	}
	return now
}

// Package dirlock serializes changes to a directory's files between processes.
package dirlock

import (
	"context"
	"os"
	"time"
)

const poll = 10 * time.Millisecond

// Lock takes an advisory lock on a directory, waiting until ctx is done. The lock ends with unlock, or with the process.
// Where directories cannot be locked, it succeeds without excluding anyone.
func Lock(ctx context.Context, path string) (unlock func(), err error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	for !tryLock(dir) {
		select {
		case <-time.After(poll):
		case <-ctx.Done():
			dir.Close()
			return nil, ctx.Err()
		}
	}
	return func() { dir.Close() }, nil
}

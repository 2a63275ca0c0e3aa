// Package dirlock serializes changes to a directory's files between processes.
package dirlock

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/gofrs/flock"
)

const poll = 10 * time.Millisecond

// Lock takes an advisory lock on a directory, waiting until ctx is done. The lock ends with unlock, or with the process.
// Where directories cannot be locked, it succeeds without excluding anyone.
func Lock(ctx context.Context, path string) (unlock func(), err error) {
	lock := flock.New(path, flock.SetFlag(os.O_RDONLY))
	for {
		locked, err := lock.TryLock()
		// If the file system refuses the lock, the library may try to reopen the directory for writing.
		if _, opening := errors.AsType[*fs.PathError](err); opening && !errors.Is(err, syscall.EISDIR) {
			return nil, err
		}
		if locked || err != nil {
			return func() { lock.Close() }, nil
		}
		select {
		case <-time.After(poll):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

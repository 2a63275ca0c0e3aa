package disk

import (
	"fmt"
	"time"

	boltstore "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// RecoverCorruption converts a panic, such as bolt's on a corrupt page, into an error in *err. It must be
// deferred.
func RecoverCorruption(path string, err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("%s is corrupt: %v", path, r)
	}
}

// lockTimeout is how long to wait for bolt's file lock. The data directory is already locked, so only a process
// that is exiting can hold it. The kernel releases it after freeing that process's memory, which takes up to 2
// s for 20 GiB.
const lockTimeout = 15 * time.Second

// OpenBolt opens a bolt file. Unless fresh is set, the file must exist and pass CheckBolt.
func OpenBolt(path string, fresh bool) (b *boltstore.BoltStore, err error) {
	defer RecoverCorruption(path, &err)
	if !fresh {
		if err := CheckBolt(path); err != nil {
			return nil, err
		}
	}
	b, err = boltstore.New(boltstore.Options{
		Path: path,
		// Keep the free list on disk. Otherwise bolt rebuilds it at every start in its own goroutine, where a
		// corrupt page causes a panic that cannot be recovered.
		BoltOptions: &bbolt.Options{Timeout: lockTimeout, FreelistType: bbolt.FreelistMapType},
		// Every Trivet version can read msgpack's new time format.
		MsgpackUseNewTimeFormat: true,
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return b, nil
}

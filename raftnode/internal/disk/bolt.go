package disk

import (
	"fmt"
	"time"

	boltstore "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// RecoverCorruption converts bolt's panic on a corrupt page into an error.
func RecoverCorruption(path string, err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("%s is corrupt: %v", path, r)
	}
}

// lockTimeout is how long bolt's lock is waited for. The folder is locked already, so only a process that has just ended can
// still have it: the kernel keeps it until that process's memory is freed, which takes up to 2 s for 20 GiB.
const lockTimeout = 15 * time.Second

// OpenBolt opens a bolt file. It fails if a file that should exist is missing.
func OpenBolt(path string, fresh bool) (b *boltstore.BoltStore, err error) {
	defer RecoverCorruption(path, &err)
	if !fresh {
		if err := CheckBolt(path); err != nil {
			return nil, err
		}
	}
	b, err = boltstore.New(boltstore.Options{
		Path: path,
		// The free list stays on disk: without it bolt looks for free pages at
		// every start, in a goroutine of its own, where a damaged page is a
		// panic that nobody can recover.
		BoltOptions: &bbolt.Options{Timeout: lockTimeout, FreelistType: bbolt.FreelistMapType},
		// Known to every version of this program: times are of no interest here.
		MsgpackUseNewTimeFormat: true,
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return b, nil
}

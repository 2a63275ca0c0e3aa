package disk

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"runtime/debug"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
)

// CheckBolt verifies a bolt file's structure and makes it durable (rewriteBolt) before use.
// Otherwise a truncated file would cause SIGBUS, and a corrupt page a panic.
func CheckBolt(path string) error { return checkBolt(path, lockTimeout) }

// checkBolt is CheckBolt with a timeout for bolt's file lock.
func checkBolt(path string, locked time.Duration) (err error) {
	if _, err := os.Stat(path); err != nil {
		return fmt.Errorf("%w: a file is missing from the data directory", err)
	}
	pageBytes, used, err := checkBoltSize(path)
	if err != nil {
		return fmt.Errorf("%s is corrupt: %w", path, err)
	}
	if err := rewriteBolt(path, pageBytes, used); err != nil {
		return fmt.Errorf("%s cannot be written: %w", path, err)
	}
	// Turn memory faults into recoverable panics. This covers only the current goroutine, not bolt's Check.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%s is corrupt: %v", path, r)
		}
	}()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, PreLoadFreelist: true, Timeout: locked})
	if errors.Is(err, berrors.ErrTimeout) {
		return fmt.Errorf("%s is in use by another process (waited %v for its lock); stop that process and start this member again", path, locked)
	}
	if err != nil {
		return fmt.Errorf("%s is corrupt: %w", path, err)
	}
	defer db.Close()
	if err := db.View(func(tx *bbolt.Tx) error { return cmp.Or(readAllPages(tx), checkPages(tx)) }); err != nil {
		return fmt.Errorf("%s is corrupt: %w", path, err)
	}
	return nil
}

// checkPages finds pages that are both free and in use, which bolt would overwrite, and pages that are neither.
// Such corruption can also cause a panic several writes later. readAllPages must run first, because Check reads
// in its own goroutine, where a fault cannot be recovered.
func checkPages(tx *bbolt.Tx) (first error) {
	for err := range tx.Check() { // drain the channel, or bolt's goroutine leaks
		first = cmp.Or(first, err)
	}
	return first
}

// readAllPages visits every key and value, so that a bad page faults in the calling goroutine.
func readAllPages(tx *bbolt.Tx) error {
	return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
		if b == nil {
			return fmt.Errorf("bucket %q cannot be read", name)
		}
		return b.ForEach(func(_, v []byte) error {
			if len(v) > 0 {
				_, _ = v[0], v[len(v)-1]
			}
			return nil
		})
	})
}

// checkBoltSize verifies that the file is as long as its latest valid meta page says, and returns the page size
// and the bytes in use. A bolt file starts with two meta pages in native byte order. Of those with a valid
// checksum, the one with the higher transaction ID applies (bbolt, internal/common/meta.go).
func checkBoltSize(path string) (pageBytes, used int64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, 0, err
	}
	const (
		pageHeader  = 16
		metaLen     = 64
		magic       = 0xED0CDAED
		checksummed = metaLen - 8
	)
	order := binary.NativeEndian
	pageSize := int64(os.Getpagesize())
	var newest, pages uint64
	var size int64
	for _, at := range []int64{0, pageSize} {
		b := make([]byte, metaLen)
		if _, err := f.ReadAt(b, at+pageHeader); err != nil {
			continue
		}
		h := fnv.New64a()
		h.Write(b[:checksummed])
		txid := order.Uint64(b[48:])
		if order.Uint32(b) != magic || order.Uint64(b[checksummed:]) != h.Sum64() || (size != 0 && txid <= newest) {
			continue
		}
		newest, pages, size = txid, order.Uint64(b[40:]), int64(order.Uint32(b[8:]))
	}
	if size == 0 {
		return 0, 0, errors.New("neither of its meta pages is valid")
	}
	if need := int64(pages) * size; info.Size() < need {
		return 0, 0, fmt.Errorf("it is %d bytes long, and %d are in use", info.Size(), need)
	}
	return size, int64(pages) * size, nil
}

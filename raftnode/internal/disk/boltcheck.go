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

// checkBolt is CheckBolt with how long bolt's lock is waited for.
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
	// A fault in this goroutine becomes a panic, and is recovered; bolt's own
	// Check works in another one.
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

// checkPages finds a page that is both free and in use, or neither. bolt would take the one
// for new content, or end the process with a panic some writes later. touch has been through
// all that is in use: bolt checks in a goroutine of its own, where a fault is nobody's to
// recover.
func checkPages(tx *bbolt.Tx) (first error) {
	for err := range tx.Check() { // to the end: its goroutine waits for a reader
		first = cmp.Or(first, err)
	}
	return first
}

// readAllPages reads every page that holds data.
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

// checkBoltSize compares the file's length with what bolt's newest valid meta page says is
// in use, and returns the length of a page, and of all in use. The first two pages of a
// bolt file are meta pages, of which the one with the higher transaction id counts if its
// checksum holds (bbolt, internal/common/meta.go; the byte order is the machine's own).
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

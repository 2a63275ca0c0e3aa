package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/raft-wal/types"

	"trivet/internal/atomicfile"
)

// segmentFiles provides segment files with cheaper syncs than raft-wal's, which dominate the cost of a small
// batch. raft-wal preallocates a file (fallocate) and calls fsync after each batch. Every batch then forces a
// journal write, both to mark its extent as written and to update the modification time. Two changes avoid
// that:
//
//   - Batches are synced with fdatasync, which skips only the metadata that is not needed to read the data back
//     (POSIX, "synchronized I/O data integrity completion"). The first sync is a full one and includes the
//     directory, because the file may be new.
//   - Zeros are written ahead of the batches, one step at a time, along with the batch that passes the previous
//     step. Later batches only overwrite data, which needs no journal write.
//
// Each byte is thus written twice, as with PostgreSQL's wal_init_zero. The batch that writes a step is somewhat
// slower, and all others are faster. Large batches write no zeros, which would cost more than the journal. A
// copy-on-write file system gains nothing, and only pays for the zeros.
//
// Where supported, one direct write replaces the write and the sync (directio.go). A recycled file needs no
// zeros (reuse.go).
type segmentFiles struct {
	types.VFS
	// syncData is fdatasync, except in tests.
	syncData func(segmentFile) error
	// direct bypasses the page cache (directio.go). If it is nil, all writes are buffered.
	direct direct
	// onFallback is called with the reason when a file falls back to buffered I/O, and onDirect when one is
	// opened for direct I/O. Either may be nil.
	onFallback func(error)
	onDirect   func()
	// spares holds the files that are recycled before a new file is created. It may be nil.
	spares *spareFiles
}

// segmentFile is an *os.File, or raft-wal's wrapper of one.
type segmentFile interface {
	types.WritableFile
	syscall.Conn
	Name() string
	Stat() (fs.FileInfo, error)
	Truncate(size int64) error
}

const (
	// zeroStep is how far ahead zeros are written. It is large enough that few batches write zeros, and small
	// enough that doing so takes only about a millisecond. Members have the same log, so those that share a
	// disk write their zeros at the same time.
	zeroStep = 256 << 10
	// zeroBatch is the largest batch that writes zeros ahead.
	zeroBatch = 32 << 10
)

var zeroesAhead [zeroStep]byte

func (v segmentFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	reused, err := v.spares.take(name)
	if err != nil {
		return nil, err
	}
	var f types.WritableFile
	if reused {
		f, err = v.VFS.OpenWriter(dir, name)
	} else {
		f, err = v.VFS.Create(dir, name, size)
	}
	p, err := v.open(dir, name, f, err)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	if p.size > int64(size) { // only a recycled, full segment exceeds its nominal size, so every block has been written
		p.written = p.size
	}
	return p, nil
}

// OpenWriter opens a file, and waits until no write of a dead process can still reach it (awaitLateWrites).
func (v segmentFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := v.VFS.OpenWriter(dir, name)
	p, err := v.open(dir, name, f, err)
	if err != nil {
		return nil, err
	}
	if err := awaitLateWrites(p.segmentFile, p.size); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

func (v segmentFiles) open(dir, name string, f types.WritableFile, err error) (*preparedFile, error) {
	if err != nil {
		return nil, err
	}
	file, ok := f.(segmentFile)
	if !ok {
		return nil, fmt.Errorf("%s: not a file", filepath.Join(dir, name))
	}
	info, err := file.Stat()
	if err != nil {
		file.Close()
		return nil, err
	}
	p := &preparedFile{segmentFile: file, dir: dir, size: info.Size(), syncData: v.syncData, onFallback: v.onFallback}
	if v.direct != nil {
		d, err := v.direct.open(filepath.Join(dir, name))
		switch {
		case err == nil:
			p.blocks = &blocks{directFile: d, was: file}
			if v.onDirect != nil {
				v.onDirect()
			}
		case !errors.Is(err, errNoDirectIO):
			file.Close()
			return nil, err
		default:
			p.fallBack(err)
		}
	}
	return p, nil
}

// preparedFile is the file of an active segment. raft-wal writes and syncs it from one goroutine at a time, at
// increasing offsets except after a failed batch.
type preparedFile struct {
	segmentFile
	dir        string
	size       int64 // file size when it was opened; a segment's last batch may exceed it
	syncData   func(segmentFile) error
	blocks     *blocks // nil with buffered I/O
	onFallback func(error)

	written int64 // data or zeros were written up to here; 0 if unknown
	// lastDurable is set if the last write needs no sync.
	lastDurable bool
	// wholeSynced is set once the file's metadata and its directory have been synced.
	wholeSynced bool
}

func (f *preparedFile) WriteAt(b []byte, at int64) (int, error) {
	end := at + int64(len(b))
	// zeros is the offset up to which to write zeros after the batch, or 0.
	zeros := int64(0)
	if end > f.written && len(b) <= zeroBatch {
		zeros = min(end-end%zeroStep+zeroStep, f.size)
	}
	if f.blocks != nil {
		to := zeros - zeros%blockBytes
		err := f.blocks.writeAt(b, at, to)
		if err == nil {
			f.written, f.lastDurable = max(f.written, end, to), true
			return len(b), nil
		}
		if !errors.Is(err, errNoDirectIO) {
			return 0, err
		}
		f.fallBack(err)
	}
	f.lastDurable = false
	n, err := f.segmentFile.WriteAt(b, at)
	if err != nil {
		return n, err
	}
	if zeros > end {
		if _, err := f.segmentFile.WriteAt(zeroesAhead[:zeros-end], end); err != nil {
			return n, err
		}
	}
	f.written = max(f.written, end, zeros)
	return n, nil
}

func (f *preparedFile) Sync() error {
	if f.wholeSynced {
		if f.lastDurable {
			return nil
		}
		return f.syncData(f.segmentFile)
	}
	if err := f.segmentFile.Sync(); err != nil {
		return err
	}
	// Sync the directory for an existing file too: its creator may have died before the first sync.
	if err := atomicfile.SyncDir(f.dir); err != nil {
		return err
	}
	f.wholeSynced = true
	return nil
}

func (f *preparedFile) Close() error {
	f.closeBlocks()
	return f.segmentFile.Close()
}

// fallBack switches the file to buffered I/O.
func (f *preparedFile) fallBack(why error) {
	if f.onFallback != nil {
		f.onFallback(why)
	}
	f.closeBlocks()
}

func (f *preparedFile) closeBlocks() {
	if f.blocks != nil {
		f.blocks.Close() // every write is already durable
		f.blocks = nil
	}
}

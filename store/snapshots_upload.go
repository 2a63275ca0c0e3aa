package store

import (
	"bytes"
	"io"
	"sort"

	"github.com/cespare/xxhash/v2"

	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

// Limits of uploads. Apply enforces them, so they must never change.
const (
	// maxChunkBytes is the maximum size of a RestoreChunk. Empty chunks are rejected.
	maxChunkBytes = 4 << 20
	// maxUploadBytes is the largest file that can be restored below levels.Restore.
	maxUploadBytes = 4 << 30
	// uploadMS is how long a staged upload is kept after its last chunk.
	uploadMS = 60 * 1000
)

// upload is a snapshot file being staged for a restore. There is at most one at a time.
type upload struct {
	id         uint64
	deadlineMS uint64
	size       uint64
	// The chunks of the file are those in spooled, followed by those in memory. Elements are never
	// overwritten, because Views may have them.
	spooled     []spooledChunk
	chunks      []chunk
	spool       *spool // nil until spill opens a SpoolFile
	spoolFailed bool
	// sum is the sum of the chunks' hashes.
	sum uint64
}

type chunk struct {
	offset uint64
	data   []byte
}

func (u *upload) hash() uint64 {
	return u.sum + statehash.Mix(statehash.Upload, u.id, u.size, u.deadlineMS)
}

func (c *chunk) hash() uint64 {
	return statehash.Mix(statehash.Chunk, c.offset, uint64(len(c.data)), xxhash.Sum64(c.data))
}

func (u *upload) add(data []byte) {
	c := chunk{u.size, data}
	u.chunks = append(u.chunks, c)
	u.size += uint64(len(data))
	u.sum += c.hash()
}

// has reports whether exactly these bytes are staged at the offset. The error is errSpool.
func (u *upload) has(offset uint64, data []byte) (bool, error) {
	if offset > u.size || uint64(len(data)) > u.size-offset {
		return false, nil
	}
	first := sort.Search(len(u.spooled), func(i int) bool { return u.spooled[i].offset+u.spooled[i].size > offset })
	for i := first; i < u.chunkCount() && len(data) > 0; i++ {
		c, err := u.chunkAt(i)
		if err != nil {
			return false, err
		}
		if end := c.offset + uint64(len(c.data)); offset >= end {
			continue
		}
		part := c.data[offset-c.offset:]
		n := min(len(part), len(data))
		if !bytes.Equal(part[:n], data[:n]) {
			return false, nil
		}
		data, offset = data[n:], offset+uint64(n)
	}
	return len(data) == 0, nil
}

// file returns a reader for what is staged.
func (u *upload) file() io.Reader { return &uploadReader{of: u} }

// restoreChunk stages a chunk of a snapshot file. It is idempotent, so a chunk with an unknown outcome can be
// resent.
func (a *applier) restoreChunk(c *trivetpb.RestoreChunk) *trivetpb.Problem {
	u := a.snapshots.upload
	if u != nil && u.id == c.Upload {
		switch has, err := u.has(c.Offset, c.Data); {
		case err != nil:
			return a.failEntry(err)
		case has:
			u.deadlineMS = ledger.After(a.ClockMS, uploadMS)
			return nil
		}
	}
	if c.Offset == 0 && (u == nil || u.id != c.Upload) {
		if u != nil && u.deadlineMS > a.ClockMS {
			return trivetpb.Problemf(trivetpb.Code_OVERLOADED, "another upload is under way, with %d bytes so far", u.size)
		}
		u = &upload{id: c.Upload}
		a.snapshots.upload = u
	}
	switch {
	case u == nil || u.id != c.Upload:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "there is no upload %d, or it was given up", c.Upload)
	case c.Offset != u.size:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the chunk is for offset %d, and %d bytes are staged", c.Offset, u.size)
	case !a.mayStage(u.size + uint64(len(c.Data))):
		p := trivetpb.Problemf(trivetpb.Code_TOO_LARGE, "the file has more than %d bytes", uint64(maxUploadBytes))
		p.Limit = maxUploadBytes
		return p
	}
	u.add(c.Data)
	u.deadlineMS = ledger.After(a.ClockMS, uploadMS)
	return nil
}

// mayStage reports whether an upload may have this size. From levels.Restore on, the state machine allows any
// size, and the proposer checks that the file fits in the members' memory.
func (st *state) mayStage(bytes uint64) bool {
	return bytes <= maxUploadBytes || st.Settings.Level >= levels.Restore
}

// UploadBytes returns how much of a snapshot file is staged for a restore.
func (s *Store) UploadBytes() uint64 {
	s.mu.rLockNow()
	defer s.mu.RUnlock()
	if u := s.state.snapshots.upload; u != nil {
		return u.size
	}
	return 0
}

// restoreAbort discards an upload. It succeeds even if the upload is already gone.
func (room *snapshotRoom) restoreAbort(c *trivetpb.RestoreAbort) {
	if room.upload != nil && room.upload.id == c.Upload {
		room.upload = nil
	}
}

func checkChunk(c *trivetpb.RestoreChunk) *trivetpb.Problem {
	switch n := len(c.Data); {
	case n == 0:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the chunk is empty")
	case n > maxChunkBytes:
		p := trivetpb.Problemf(trivetpb.Code_TOO_LARGE, "the chunk has %d bytes, and may have %d", n, maxChunkBytes)
		p.Limit = maxChunkBytes
		return p
	}
	return nil
}

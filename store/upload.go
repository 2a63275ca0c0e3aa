package store

import (
	"bytes"
	"io"

	"github.com/cespare/xxhash/v2"

	"trivet/trivetpb"
)

// Limits of uploads. Apply enforces them, so they must never change.
const (
	// MaxChunkBytes is the maximum size of a RestoreChunk. Empty chunks are rejected.
	MaxChunkBytes = 4 << 20
	// MaxUploadBytes is the largest file that can be restored below LevelRestore.
	MaxUploadBytes = 4 << 30
	// UploadMS is how long a staged upload is kept after its last chunk.
	UploadMS = 60 * 1000
)

// upload is the part of a snapshot file that has arrived and will be restored. There is one at a
// time.
type upload struct {
	id         uint64
	deadlineMS uint64
	size       uint64
	// chunks are in the order of the file. Chunks are only added, because Views may have the
	// earlier ones.
	chunks []chunk
	// sum is the sum of the chunks' hashes.
	sum uint64
}

type chunk struct {
	offset uint64
	data   []byte
}

func (u *upload) hash() uint64 { return u.sum + mix(hashUpload, u.id, u.size, u.deadlineMS) }

func (c *chunk) hash() uint64 {
	return mix(hashChunk, c.offset, uint64(len(c.data)), xxhash.Sum64(c.data))
}

func (u *upload) add(data []byte) {
	c := chunk{u.size, data}
	u.chunks = append(u.chunks, c)
	u.size += uint64(len(data))
	u.sum += c.hash()
}

// has reports whether exactly these bytes are staged at the offset.
func (u *upload) has(offset uint64, data []byte) bool {
	if offset > u.size || uint64(len(data)) > u.size-offset {
		return false
	}
	for _, c := range u.chunks {
		if end := c.offset + uint64(len(c.data)); offset >= end {
			continue
		}
		part := c.data[offset-c.offset:]
		n := min(len(part), len(data))
		if !bytes.Equal(part[:n], data[:n]) {
			return false
		}
		if data = data[n:]; len(data) == 0 {
			return true
		}
		offset += uint64(n)
	}
	return len(data) == 0
}

// file returns a reader for what is staged. More chunks may be added while it is read.
func (u *upload) file() io.Reader {
	readers := make([]io.Reader, len(u.chunks))
	for i, c := range u.chunks {
		readers[i] = bytes.NewReader(c.data)
	}
	return io.MultiReader(readers...)
}

// restoreChunk stages a part of a snapshot file. Sending a chunk again, because it is not known
// whether it has arrived, does no harm.
func (a *applier) restoreChunk(c *trivetpb.RestoreChunk) *trivetpb.Problem {
	u := a.upload
	if u != nil && u.id == c.Upload && u.has(c.Offset, c.Data) {
		u.deadlineMS = after(a.clockMS, UploadMS)
		return nil
	}
	if c.Offset == 0 && (u == nil || u.id != c.Upload) {
		if u != nil && u.deadlineMS > a.clockMS {
			return problemf(trivetpb.Code_OVERLOADED, "another upload is under way, with %d bytes so far", u.size)
		}
		u = &upload{id: c.Upload}
		a.upload = u
	}
	switch {
	case u == nil || u.id != c.Upload:
		return problemf(trivetpb.Code_BAD_REQUEST, "there is no upload %d, or it was given up", c.Upload)
	case c.Offset != u.size:
		return problemf(trivetpb.Code_BAD_REQUEST, "the chunk is for offset %d, and %d bytes are staged", c.Offset, u.size)
	case !a.mayStage(u.size + uint64(len(c.Data))):
		p := problemf(trivetpb.Code_TOO_LARGE, "the file has more than %d bytes", uint64(MaxUploadBytes))
		p.Limit = MaxUploadBytes
		return p
	}
	u.add(c.Data)
	u.deadlineMS = after(a.clockMS, UploadMS)
	return nil
}

// mayStage reports whether an upload may have this size. From LevelRestore, its proposer checks that
// it fits in the members' memory.
func (st *state) mayStage(bytes uint64) bool {
	return bytes <= MaxUploadBytes || st.settings.Level >= LevelRestore
}

// UploadBytes returns how much of a snapshot file is staged for a restore.
func (s *Store) UploadBytes() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if u := s.state.upload; u != nil {
		return u.size
	}
	return 0
}

// restoreAbort drops an upload. If there is none, it was already dropped.
func (a *applier) restoreAbort(c *trivetpb.RestoreAbort) {
	if a.upload != nil && a.upload.id == c.Upload {
		a.upload = nil
	}
}

func checkChunk(c *trivetpb.RestoreChunk) *trivetpb.Problem {
	switch n := len(c.Data); {
	case n == 0:
		return problemf(trivetpb.Code_BAD_REQUEST, "the chunk is empty")
	case n > MaxChunkBytes:
		p := problemf(trivetpb.Code_TOO_LARGE, "the chunk has %d bytes, and may have %d", n, MaxChunkBytes)
		p.Limit = MaxChunkBytes
		return p
	}
	return nil
}

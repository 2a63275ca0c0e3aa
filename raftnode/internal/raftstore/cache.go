package raftstore

import (
	"time"

	"trivet/raftnode/internal/logentry"

	"github.com/hashicorp/raft"
)

// entryCache holds a contiguous range of the newest entries, bounded by bytes, count and age. Readers more than
// a second or two behind use the disk.
type entryCache struct {
	entries [cacheEntries]*raft.Log // ring buffer, by log index
	first   uint64                  // oldest cached index; equals next if the cache is empty
	next    uint64                  // one past the newest cached index
	bytes   int
	// aged is the value of next at the last call of age.
	aged uint64
}

const (
	cacheEntries = 1024
	cacheBytes   = 16 << 20
	// cacheAge is the interval between two calls of age. If there is room, an entry stays cached for one to two
	// intervals.
	cacheAge = time.Second
)

func (c *entryCache) get(index uint64) *raft.Log {
	if index < c.first || index >= c.next {
		return nil
	}
	return c.entries[index%cacheEntries]
}

func (c *entryCache) add(l *raft.Log) {
	if l.Index != c.next {
		c.clear()
		c.first, c.next = l.Index, l.Index
	}
	c.entries[c.next%cacheEntries] = l
	c.bytes += len(l.Data)
	c.next++
	for c.next-c.first >= cacheEntries || (c.bytes > cacheBytes && c.next-c.first > 1) {
		c.drop(c.first)
		c.first++
	}
}

func (c *entryCache) drop(index uint64) {
	slot := &c.entries[index%cacheEntries]
	c.bytes -= len((*slot).Data)
	*slot = nil
}

func (c *entryCache) clear() {
	for ; c.first < c.next; c.first++ {
		c.drop(c.first)
	}
}

// age evicts the entries that were already cached at its previous call. It keeps the newest entry, whose term
// is needed to replicate the next one.
func (c *entryCache) age() {
	for ; c.first < c.aged && c.first+1 < c.next; c.first++ {
		c.drop(c.first)
	}
	c.aged = c.next
}

// remove evicts a deleted range. Unless that is a prefix of the cache or outside it, it clears the whole cache.
func (c *entryCache) remove(from, to uint64) {
	switch {
	case to < c.first || from >= c.next:
	case from <= c.first && to < c.next:
		for ; c.first <= to; c.first++ {
			c.drop(c.first)
		}
	default:
		c.clear()
	}
}

// sizeIndex samples the log's cumulative size, with one mark per markBytes. It converts bytes to entries,
// because raft retains a number of entries after a snapshot, and their sizes vary from bytes to megabytes.
type sizeIndex struct {
	marks []sizeMark // in ascending order of index
	last  uint64
	total int64 // bytes of all entries ever added
}

type sizeMark struct {
	index uint64
	total int64 // cumulative bytes, including the entry at index
}

const markBytes = 256 << 10

func (s *sizeIndex) add(index uint64, size int) {
	s.last = index
	s.total += int64(size) + logentry.MetaBytes
	if n := len(s.marks); n == 0 || s.total-s.marks[n-1].total >= markBytes {
		s.marks = append(s.marks, sizeMark{index, s.total})
	}
}

func (s *sizeIndex) remove(from, to uint64) {
	i := 0
	for i < len(s.marks) && s.marks[i].index < from {
		i++
	}
	j := i
	for j < len(s.marks) && s.marks[j].index <= to {
		j++
	}
	s.marks = append(s.marks[:i], s.marks[j:]...)
}

func (s *sizeIndex) newest(bytes int64) uint64 {
	for _, m := range s.marks {
		if s.total-m.total <= bytes {
			return s.last - min(m.index, s.last)
		}
	}
	return 0
}

func (s *sizeIndex) after(index uint64) int64 {
	for _, m := range s.marks {
		if m.index >= index {
			return s.total - m.total + markBytes
		}
	}
	return markBytes
}

package h2

import "trivet/internal/bufpool"

// unsent is what waits to be written, in blocks that all connections share: a hundred busy watches send a megabyte at a time,
// and to let one slice grow to that was nearly all that a member allocated.
type unsent struct {
	blocks []*bufpool.Buffer // each full but the last
	bytes  int
}

const (
	// blockBytes is the size of a block, and so the most that is written in one go: a slow peer can take it in Options.WriteTime.
	// It is a little less than the largest packet of loopback or of segmentation offload, so that no tiny one follows each.
	blockBytes = 63 << 10
	// smallBytes is the size of the first block until more is added: thousands of connections may have a short answer each.
	smallBytes = 2 << 10
)

var blocks bufpool.Buffers

func newBlock(size int) *bufpool.Buffer {
	block := blocks.Get(size)
	block.B = block.B[:0]
	return block
}

// free returns how many more bytes a block takes.
func free(block *bufpool.Buffer) int { return min(cap(block.B), blockBytes) - len(block.B) }

// add appends a copy of b.
func (u *unsent) add(b []byte) {
	u.bytes += len(b)
	if n := len(u.blocks); n > 0 && len(b) <= free(u.blocks[n-1]) { // as mostly: an answer to a watch has dozens of short parts
		block := u.blocks[n-1]
		block.B = append(block.B, b...)
		return
	}
	for len(b) > 0 {
		block := u.room()
		n := min(len(b), free(block))
		block.B, b = append(block.B, b[:n]...), b[n:]
	}
}

// room returns a block that is not full.
func (u *unsent) room() *bufpool.Buffer {
	last := len(u.blocks) - 1
	switch {
	case last < 0:
		u.blocks = append(u.blocks, newBlock(smallBytes))
	case free(u.blocks[last]) > 0:
	case last == 0 && cap(u.blocks[0].B) < blockBytes:
		small, block := u.blocks[0], newBlock(blockBytes)
		block.B = append(block.B, small.B...)
		u.blocks[0] = block
		blocks.Put(small)
	default:
		u.blocks = append(u.blocks, newBlock(blockBytes))
	}
	return u.blocks[len(u.blocks)-1]
}

// release gives the blocks back. The slice of them can be used again.
func (u *unsent) release() {
	for i, block := range u.blocks {
		blocks.Put(block)
		u.blocks[i] = nil
	}
	u.blocks, u.bytes = u.blocks[:0], 0
}

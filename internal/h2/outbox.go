package h2

import (
	"container/list"
	"encoding/binary"
	"runtime"
	"time"

	"golang.org/x/net/http2"

	"trivet/internal/bufpool"
)

const (
	// frameBytes is the most data in a frame: what every peer takes.
	frameBytes = 16 << 10
	// mostUnsent is how many bytes may wait to be written while the peer goes on asking. Frames other than data do not wait for room.
	mostUnsent = 2 << 20
)

// outbox is what a connection sends. Frames are added under its lock, and written by whoever flushes while nobody writes, together with
// those that others add meanwhile.
type outbox struct {
	// unsent is to be written. spare is an empty one with the room that a written one had.
	unsent, spare unsent
	// writing says that somebody writes, or is about to. writeBy, the deadline of the connection, is that one's.
	writing bool
	writeBy time.Time
	// broken says that a write has failed.
	broken bool
	// closing ends the connection once everything is written.
	closing bool
	// window is how many bytes of data the peer takes on the connection, initial on a new stream.
	window, initial int64
	// turn has the streams that wait to send although their own windows would allow more. One that is woken in vain goes to the back.
	turn list.List
	// fields encodes header fields.
	fields fieldEncoder
}

// frame adds a frame.
func (o *outbox) frame(kind http2.FrameType, flags http2.Flags, id uint32, payload []byte) {
	o.frameHead(len(payload), kind, flags, id)
	o.unsent.add(payload)
}

func (o *outbox) frameHead(size int, kind http2.FrameType, flags http2.Flags, id uint32) {
	head := [9]byte{byte(size >> 16), byte(size >> 8), byte(size), byte(kind), byte(flags)}
	binary.BigEndian.PutUint32(head[5:], id)
	o.unsent.add(head[:])
}

// numberFrame adds a frame that has nothing but a number.
func (o *outbox) numberFrame(kind http2.FrameType, id, number uint32) {
	var payload [4]byte
	binary.BigEndian.PutUint32(payload[:], number)
	o.frame(kind, 0, id, payload[:])
}

// Flush writes what was added, unless somebody does already. It is without the lock meanwhile, and may wait for the peer.
func (c *Conn) Flush() {
	if !c.claimWriting() {
		return
	}
	c.gather()
	c.writeUnsent()
	if c.over && c.due() { // why it ends; no worker begins any more
		c.writeUnsent()
	}
	// The caller has work of its own, and others may never stop adding.
	c.writing = false
	c.FlushApart()
}

// FlushApart is Flush by a worker, for those who must not wait for the peer.
func (c *Conn) FlushApart() {
	if c.claimWriting() {
		c.tasks.Add(1)
		c.srv.workers.run((*flusher)(c))
	}
}

// claimWriting reports whether it is up to the caller to write.
func (c *Conn) claimWriting() bool {
	if c.writing || c.over || !c.due() {
		return false
	}
	c.writing = true
	return true
}

// due reports whether writeUnsent has something to do.
func (o *outbox) due() bool { return !o.broken && (o.unsent.bytes > 0 || o.closing) }

// flusher is the task of FlushApart.
type flusher Conn

func (f *flusher) run() {
	c := (*Conn)(f)
	defer c.tasks.Done()
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.gather(); c.due(); {
		c.writeUnsent()
	}
	c.writing = false
}

// gather lets calls that end at the same time add their answers.
func (c *Conn) gather() {
	c.mu.Unlock()
	runtime.Gosched()
	c.mu.Lock()
}

// writeUnsent writes what there is now, without the lock.
func (c *Conn) writeUnsent() {
	now, closing := c.unsent, c.closing
	c.unsent, c.spare, c.closing = c.spare, unsent{}, false
	c.mu.Unlock()
	err := c.write(now.blocks)
	now.release()
	if err != nil {
		c.nc.Close() // wakes the reader, which ends the streams
	} else if closing {
		// The peer closes the connection now. If the server did, what the peer still sends would be answered with a reset, by which the last
		// answers may be lost.
		_ = c.nc.SetReadDeadline(time.Now().Add(lingerTime))
	}
	c.mu.Lock()
	c.spare, c.broken = now, err != nil
	c.passTurn()
}

func (c *Conn) write(blocks []*bufpool.Buffer) error {
	for _, block := range blocks {
		if now, most := time.Now(), c.srv.options.WriteTime; c.writeBy.Sub(now) < most {
			c.writeBy = now.Add(most * 5 / 4) // a little further, so that it need not be set for each write
			_ = c.nc.SetWriteDeadline(c.writeBy)
		}
		if _, err := c.nc.Write(block.B); err != nil {
			return err
		}
	}
	return nil
}

// hasRoom reports whether the connection takes more data.
func (c *Conn) hasRoom() bool { return c.window > 0 && c.unsent.bytes <= c.srv.options.UnsentBytes }

// passTurn wakes the first who waits for the connection, if it takes more. That one calls it again when it has sent what it can: of
// thousands that were woken together, most would find no room.
func (c *Conn) passTurn() {
	if first := c.turn.Front(); first != nil && c.hasRoom() {
		first.Value.(*Stream).wake()
	}
}

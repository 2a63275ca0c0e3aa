package floor

import (
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"time"
)

// MaxKey and MaxValue are the most bytes of a key and of a value.
const MaxKey, MaxValue = 1 << 10, 1 << 20

// patience is how long a batch waits at least for callers that do not come, as at the end of a run. It waits for twice that at most.
const patience = 20 * time.Millisecond

// Client packs the puts of callers in a closed loop into one batch after the other. Unlike a real client it is told how many callers there
// are, so a batch leaves the moment that the last of them has come. That one sends it, reads the answer and wakes the others.
type Client struct {
	leader io.ReadWriter
	stop   chan struct{}
	ticks  sync.WaitGroup

	mu      sync.Mutex // also held while a batch is under way
	callers int
	open    *batch // nil if no put waits
	message []byte // of open
	// failed is final: a late answer would be taken for that of the next batch.
	failed error
}

// batch is puts that share a message.
type batch struct {
	puts int
	old  bool          // it was open at the last tick
	done chan struct{} // closed once err is set
	err  error
}

// NewClient returns a Client, which must be closed. The connection stays the caller's to close.
func NewClient(leader io.ReadWriter) *Client {
	c := &Client{leader: leader, stop: make(chan struct{}), message: make([]byte, lengthBytes)}
	c.ticks.Go(c.sendOld)
	return c
}

// AddCaller tells of one more goroutine that calls Put.
func (c *Client) AddCaller() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.callers++
}

// Put sends a key and a value, and returns once they are synced. After an error of the connection, all later calls return that.
func (c *Client) Put(key, value []byte) error {
	if len(key) > MaxKey || len(value) > MaxValue {
		return fmt.Errorf("floor: a key may have %d bytes and a value %d: use shorter ones", MaxKey, MaxValue)
	}
	c.mu.Lock()
	if c.open == nil {
		c.open = &batch{done: make(chan struct{})}
	}
	b := c.open
	c.message = append(append(c.message, key...), value...)
	if b.puts++; b.puts >= c.callers || len(c.message) >= fullBytes {
		c.sendAndUnlock()
	} else {
		c.mu.Unlock()
		<-b.done
	}
	return b.err
}

// sendAndUnlock sends the open batch. It wakes the callers last, since they are about to need mu.
func (c *Client) sendAndUnlock() {
	if c.failed == nil {
		binary.BigEndian.PutUint32(c.message, uint32(len(c.message)-lengthBytes))
		if _, c.failed = c.leader.Write(c.message); c.failed == nil {
			_, c.failed = io.ReadFull(c.leader, c.message[:1])
		}
	}
	b := c.open
	b.err, c.open, c.message = c.failed, nil, c.message[:lengthBytes]
	c.mu.Unlock()
	close(b.done)
}

// sendOld sends batches that have waited in vain, until the Client is closed.
func (c *Client) sendOld() {
	tick := time.NewTicker(patience)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-c.stop:
			return
		}
		c.mu.Lock()
		if c.open != nil && c.open.old {
			c.sendAndUnlock()
			continue
		}
		if c.open != nil {
			c.open.old = true
		}
		c.mu.Unlock()
	}
}

// Close ends the Client. No Put may be under way, or follow.
func (c *Client) Close() {
	close(c.stop)
	c.ticks.Wait()
}

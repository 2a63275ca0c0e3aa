package client

import "runtime"

// This file has the sender goroutines, which send the batches of a batcher.

// run sends batches until no calls are left for this sender.
func (br *batcher) run() {
	var b *batch
	for {
		if b = br.take(b); b == nil {
			return
		}
		if br.write && b.initial >= halfCalls {
			br.dispatch() // the waiting writes were probably split in half, so send the other half concurrently
		}
		b.send()
		runtime.Gosched() // let the woken callers run before the next batch is formed
	}
}

// startSender runs the batcher on an idle sender goroutine, or on a new one.
func (c *Client) startSender(br *batcher) {
	select {
	case c.idleSenders <- br:
		return
	default:
	}
	if c.track() != nil {
		br.failWaiting()
		return
	}
	go c.sender(br)
}

// maxIdleSenders limits the number of idle sender goroutines. Reusing them avoids growing a new stack for each
// batch.
const maxIdleSenders = 16

func (c *Client) sender(br *batcher) {
	defer c.running.Done()
	for {
		br.run()
		if c.idleSenderCount.Add(1) > maxIdleSenders {
			c.idleSenderCount.Add(-1)
			return
		}
		select {
		case br = <-c.idleSenders:
			c.idleSenderCount.Add(-1)
		case <-c.ctx.Done():
			c.idleSenderCount.Add(-1)
			return
		}
	}
}

// failWaiting fails the queued calls with ErrClosed. It takes the place of a sender once the client is closed.
func (br *batcher) failWaiting() {
	var b *batch
	for {
		if b = br.take(b); b == nil {
			return
		}
		b.failClosed()
	}
}

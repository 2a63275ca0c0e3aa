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

// startSender runs the batcher on a new goroutine.
func (c *Client) startSender(br *batcher) {
	if c.track() != nil {
		br.failWaiting()
		return
	}
	go func() {
		defer c.running.Done()
		br.run()
	}()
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

package client

import "runtime"

// The goroutines that send the batches of a batcher.

// run sends batches until no call waits.
func (br *batcher) run() {
	var b *batch
	for {
		if b = br.take(b); b == nil {
			return
		}
		if br.write && b.initial >= halfCalls {
			br.dispatch() // the other half
		}
		b.send()
		runtime.Gosched() // let the woken callers run before the next batch is formed
	}
}

// startSender has an idle goroutine run the batcher, or a new one if there is none.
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

// maxIdleSenders is how many goroutines are kept for the next batch. They are worth keeping because
// their stacks have already grown to the size that sending takes.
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

// failWaiting fails the calls that wait in the batcher of a closed client.
func (br *batcher) failWaiting() {
	var b *batch
	for {
		if b = br.take(b); b == nil {
			return
		}
		b.failClosed()
	}
}

package client

import (
	"testing"
	"time"

	"trivet/client/internal/routebody"
)

// StreamConns returns the number of connections for watches.
func (c *Client) StreamConns() int {
	c.streams.mu.Lock()
	defer c.streams.mu.Unlock()
	return len(c.streams.open)
}

// FollowKeys is how the client itself follows the keys of a pool.
var FollowKeys = (*Client).followKeys

// WaitForContinue sets how long Route waits for an owner's "100 Continue", until the end of a test
// that must not be parallel.
func WaitForContinue(t *testing.T, d time.Duration) {
	was := routebody.ContinueTimeout
	routebody.ContinueTimeout = d
	t.Cleanup(func() { routebody.ContinueTimeout = was })
}

package client

// StreamConns returns the number of connections for watches.
func (c *Client) StreamConns() int {
	c.streams.mu.Lock()
	defer c.streams.mu.Unlock()
	return len(c.streams.open)
}

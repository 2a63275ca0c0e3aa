package client

import (
	"context"
	"regexp"
)

var validTraceparent = regexp.MustCompile(`^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$`)

// traceparent returns the traceparent header for a call, or "" if there is no valid one. The value comes from
// the application, so its format is checked before it is sent.
func (c *Client) traceparent(ctx context.Context) string {
	if c.cfg.Traceparent == nil {
		return ""
	}
	defer c.recoverHook("Traceparent")
	if value := c.cfg.Traceparent(ctx); validTraceparent.MatchString(value) {
		return value
	}
	return ""
}

// traceparent returns the header of the batch's first call that has one.
func (b *batch) traceparent() string {
	for _, a := range b.calls {
		if a.traceparent != "" {
			return a.traceparent
		}
	}
	return ""
}

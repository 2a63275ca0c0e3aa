package connect

import (
	"context"

	"trivet/client"
)

// Send sends one JSON request with the client's retries and returns the response body.
func (f *Flags) Send(r client.JSONRequest) ([]byte, error) {
	if err := f.Check(); err != nil {
		return nil, err
	}
	urls, err := f.URLs()
	if err != nil {
		return nil, err
	}
	ctx, stop := Interruptible(f.Cmd.Context())
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, f.Timeout)
	defer cancel()
	c, err := f.newClient(f.Cmd.Context(), urls, false)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.DoJSON(ctx, r)
}

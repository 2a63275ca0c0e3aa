package connect

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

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
	if r.Method != http.MethodGet {
		urls = f.hungLast(ctx, urls)
	}
	c, err := f.newClient(f.Cmd.Context(), urls, false)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.DoJSON(ctx, r)
}

// hungLast probes the endpoints until one responds, and moves those that time out to the end. A hung
// member still accepts a write, and may apply it when it resumes, long after the command has exited.
func (f *Flags) hungLast(ctx context.Context, urls []string) []string {
	var others, hung []string
	for ; len(urls) > 1; urls = urls[1:] {
		probe, cancel := context.WithTimeout(ctx, ResponseTimeout)
		_, _, err := NewRawClient(f.Credentials).Do(probe, http.MethodGet, strings.TrimRight(urls[0], "/")+"/livez", nil)
		cancel()
		if err == nil {
			break
		}
		if errors.Is(err, ErrNoResponse) {
			hung = append(hung, urls[0])
		} else {
			others = append(others, urls[0])
		}
	}
	return slices.Concat(others, urls, hung)
}

package connect

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"trivet/client"
)

// TimeLeft returns the time until an item expires. It reads the key and not its lease, which the token may not be
// allowed to read. ok is false if no member could tell, for example because the key has changed since. stale allows a
// member without a leader to respond.
func (f *Flags) TimeLeft(ctx context.Context, it client.Item, stale bool) (left time.Duration, ok bool) {
	path := "/v1/kv/" + url.PathEscape(it.Key)
	if stale {
		path += "?consistency=stale"
	}
	ctx, cancel := context.WithTimeout(ctx, f.Timeout)
	defer cancel()
	// All endpoints are asked at once, so that one that hangs does not delay the command.
	responses := make(chan http.Header, len(f.Endpoints))
	for _, endpoint := range f.Endpoints {
		go func() {
			resp, err := NewRawClient(f.Credentials).open(ctx, http.MethodHead, strings.TrimRight(endpoint, "/")+path, nil)
			if err != nil {
				responses <- nil
				return
			}
			resp.Body.Close()
			responses <- resp.Header
		}()
	}
	for range f.Endpoints {
		header := <-responses
		ms, err := time.ParseDuration(header.Get("Trivet-Remaining") + "ms")
		if err == nil && !ok && strings.TrimPrefix(header.Get("Etag"), "W/") == fmt.Sprintf(`"%d"`, it.ModRevision) {
			left, ok = ms, true
			cancel()
		}
	}
	return left, ok
}

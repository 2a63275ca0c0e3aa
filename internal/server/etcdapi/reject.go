package etcdapi

import (
	"context"
	"strconv"
	"sync/atomic"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/status"
)

// maxRejections is the number of rejected unauthenticated calls after which a connection to a secured port
// accepts no new calls. A rejection holds memory outside of all budgets until the client reads it.
const maxRejections = 256

type rejectionsKey struct{}

// withRejectionCount adds the counter for maxRejections to the context of a connection.
func withRejectionCount(ctx context.Context) context.Context {
	return context.WithValue(ctx, rejectionsKey{}, new(atomic.Int64))
}

// reject fails a call that net/http serves, without reading its body.
func (c *call) reject(err error) {
	header, s := c.writer.Header(), status.Convert(err)
	if c.srv.cfg.RequireToken && c.caller.Load() == nil && c.transport.Value(rejectionsKey{}).(*atomic.Int64).Add(1) >= maxRejections {
		header.Set("Connection", "close") // over HTTP/2, a GOAWAY that lets calls in progress finish
	}
	if c.json {
		writeJSON(c.writer, runtime.HTTPStatusFromCode(s.Code()), map[string]string{"error": s.Message()})
		return
	}
	header.Set("Content-Type", "application/grpc")
	header.Set("Grpc-Status", strconv.Itoa(int(s.Code())))
	header.Set("Grpc-Message", s.Message())
}

package gate

import (
	"context"
	"log/slog"

	"golang.org/x/time/rate"

	"trivet/internal/access"
)

// Audit logs one API's admin requests. It is safe for concurrent use, and a nil Audit does nothing.
type Audit struct {
	log       *slog.Logger
	node      string
	strangers *rate.Limiter
}

// These limit the rate of log lines about rejected unauthenticated requests.
const (
	strangersPerSecond = 10
	// StrangersAtOnce is the burst.
	StrangersAtOnce = 100
)

// NewAudit returns the log of a node's API; nil if log is nil.
func NewAudit(log *slog.Logger, node string) *Audit {
	if log == nil {
		return nil
	}
	return &Audit{log: log, node: node, strangers: rate.NewLimiter(strangersPerSecond, StrangersAtOnce)}
}

// Write logs a request, which must not include secrets or bodies. caller is nil without a valid
// token, and more describes the outcome.
//
// Lines about unauthenticated requests are rate-limited so that they cannot fill the disk.
func (a *Audit) Write(ctx context.Context, remote, method, path string, caller *access.Token, refused bool, more ...slog.Attr) {
	if a == nil || refused && caller == nil && !a.strangers.Allow() {
		return
	}
	attrs := append(make([]slog.Attr, 0, 6+len(more)),
		slog.String("node", a.node), slog.String("remote", remote), slog.String("method", method), slog.String("path", path))
	if caller != nil {
		attrs = append(attrs, slog.String("token", access.FormatID(caller.Id)), slog.String("name", caller.Name))
	}
	a.log.LogAttrs(ctx, slog.LevelInfo, "admin", append(attrs, more...)...)
}

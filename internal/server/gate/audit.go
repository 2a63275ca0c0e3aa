package gate

import (
	"context"
	"log/slog"
	"regexp"

	"golang.org/x/time/rate"

	"trivet/internal/access"
)

// Audit records one API's administrative requests. It is safe for concurrent use.
type Audit struct {
	log *slog.Logger
	// shared is set if log is the member's main log.
	shared bool
	// harmless rate-limits records of requests that changed nothing; see Write.
	harmless *rate.Limiter
}

// These limit the rate of records about requests that changed nothing.
const (
	auditRecordsPerSecond = 10
	// AuditBurst is how many such records may be written in a burst.
	AuditBurst = 100
)

// NewAudit returns an Audit that writes to log. If that is nil, it writes to main, and omits reads.
func NewAudit(log, main *slog.Logger, node string) *Audit {
	a := &Audit{log: main, shared: log == nil, harmless: rate.NewLimiter(auditRecordsPerSecond, AuditBurst)}
	if log != nil {
		a.log = log.With("node", node)
	}
	return a
}

// Effect is what an administrative request did.
type Effect int

const (
	// Changed is the effect of a write that was applied, or may have been.
	Changed Effect = iota
	// Unchanged is the effect of a write that found nothing to do.
	Unchanged
	// Refused is the effect of a write that was certainly not applied.
	Refused
	// Read and RefusedRead are the effects of a read-only request that was served or refused.
	Read
	RefusedRead
)

// Record describes an administrative request.
type Record struct {
	Remote, Method, Path string
	// Caller is nil without a valid token.
	Caller *access.Token
	Effect Effect
	// Result holds the response status, and Object identifies the request's target. Text must be in values of
	// type string or []string, because Write redacts tokens only from those.
	Result, Object []slog.Attr
}

// Write logs a record. Changes are always logged. The main log omits reads, and rate-limits writes that changed
// nothing. A separate audit log rate-limits only refused requests without a valid token. The limits keep such
// requests from filling the disk.
func (a *Audit) Write(ctx context.Context, r Record) {
	limited := r.Caller == nil && (r.Effect == Refused || r.Effect == RefusedRead) || a.shared && r.Effect != Changed
	if a.shared && (r.Effect == Read || r.Effect == RefusedRead) || limited && !a.harmless.Allow() {
		return
	}
	attrs := []slog.Attr{slog.String("remote", r.Remote), slog.String("method", r.Method), slog.String("path", r.Path)}
	if r.Caller != nil {
		attrs = append(attrs, slog.String("token", access.FormatID(r.Caller.Id)), slog.String("name", r.Caller.Name))
	}
	attrs = append(append(attrs, r.Result...), slog.GroupAttrs("object", r.Object...))
	listed := maxListed
	if r.Effect != Changed {
		listed = maxListedUnchanged
	}
	a.log.LogAttrs(ctx, slog.LevelInfo, "admin", redactAll(attrs, listed)...)
}

// redactAll returns a copy of attrs with all text redacted, and lists cut after listed elements. The log's handler
// escapes the text.
func redactAll(attrs []slog.Attr, listed int) []slog.Attr {
	redacted := make([]slog.Attr, len(attrs))
	for i, attr := range attrs {
		switch v := attr.Value.Any().(type) {
		case string:
			attr.Value = slog.StringValue(redact(v))
		case []slog.Attr:
			attr.Value = slog.GroupValue(redactAll(v, listed)...)
		case []string:
			list := make([]string, min(len(v), listed+1))
			for i := range list {
				list[i] = redact(v[i])
			}
			if len(v) > listed {
				list[listed] = "…"
			}
			attr.Value = slog.AnyValue(list)
		}
		redacted[i] = attr
	}
	return redacted
}

const (
	maxTextBytes = 256
	// maxListed is enough for the permissions of any valid token: 64 rules, admin, metrics and join.
	maxListed = 64 + 3
	// maxListedUnchanged limits lists in the records of requests that changed nothing, which a caller without
	// any permission can cause.
	maxListedUnchanged = 2
)

// pastedToken matches an API token or a join token, also a truncated one, but not a name such as "iptv1.eu".
var pastedToken = regexp.MustCompile(`(tvj?1\.)([\w-]{16,}\.[\w.-]*|[\w-]{43,})`)

// redact shortens text, and removes any token that was pasted in place of a name or an ID.
func redact(text string) string {
	const enough = 2 * maxTextBytes // bounds the work of matching
	long := len(text) > enough
	text = pastedToken.ReplaceAllString(text[:min(len(text), enough)], "$1…")
	if long || len(text) > maxTextBytes {
		text = text[:min(len(text), maxTextBytes)] + "…"
	}
	return text
}

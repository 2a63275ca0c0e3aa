package httpapi

import (
	"log/slog"
	"strings"

	"trivet/internal/access"
	"trivet/trivetpb"
)

// audit writes a line about a call that only an admin may make. p is the problem that it ended with.
func (c *call) audit(p *trivetpb.Problem) {
	var result []slog.Attr
	for _, f := range c.fields {
		if f.name == "Location" {
			result = append(result, slog.String("made", f.value))
		}
	}
	if p != nil {
		result = append(result, slog.Int("status", p.Cause().Info().Status), slog.String("problem", p.Cause().Info().Name), slog.String("detail", p.Detail))
	} else {
		result = append(result, slog.Int("status", int(c.status)))
	}
	c.srv.audited.Write(c.r.Context(), c.r.RemoteAddr, c.r.Method, auditedPath(c.r.URL.Path), c.caller, p != nil, result...)
}

// auditedPath returns a path as the audit log has it: not too long, and without the secret of a token that somebody
// has put where its id belongs.
func auditedPath(path string) string {
	const most = 256
	if at := strings.Index(path, access.SecretPrefix); at >= 0 {
		path = path[:at] + access.SecretPrefix + "…"
	}
	if len(path) > most {
		path = path[:most] + "…"
	}
	return path
}

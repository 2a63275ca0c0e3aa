package httpapi

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"trivet/internal/access"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
)

// isAudited reports whether the call is administrative.
func (c *call) isAudited(m method) bool {
	return m.needs == needsAdmin || m.needs == needsJoin || c.resource.auditWrites && !c.safe()
}

// recordKey is the context key of an administrative call's audit record. A field in call would make every call
// larger.
type recordKey struct{}

// beginAudit starts the record of an administrative call, which its handler completes with describe.
func (c *call) beginAudit() {
	c.r = c.r.WithContext(context.WithValue(c.r.Context(), recordKey{}, &auditRecord{}))
}

// auditRecord is what the audit log will say about an administrative call.
type auditRecord struct{ gate.Record }

func (c *call) audit() *auditRecord { return c.r.Context().Value(recordKey{}).(*auditRecord) }

// describe adds attributes of the call's object to its audit record. Handlers pass the attributes that they
// already know before they propose, so that the object is recorded even if the outcome is unknown.
func (r *auditRecord) describe(attrs ...slog.Attr) {
	r.Object = append(r.Object, attrs...)
}

// describeChanged records whether an idempotent call has changed anything.
func (r *auditRecord) describeChanged(changed bool) {
	r.describe(slog.Bool("changed", changed))
	if !changed {
		r.Effect = gate.Unchanged
	}
}

// endAudit writes the call's audit record. p is the problem that the call ended with, or nil.
func (c *call) endAudit(p *trivetpb.Problem) {
	r := c.audit()
	r.Remote, r.Method, r.Path, r.Caller = c.r.RemoteAddr, c.r.Method, c.r.URL.Path, c.caller
	for _, f := range c.fields {
		if f.Name == "Location" {
			r.Result = append(r.Result, slog.String("made", f.Value))
		}
	}
	if p != nil {
		r.Result = append(r.Result, slog.Int("status", p.Cause().Info().Status), slog.String("problem", p.Cause().Info().Name), slog.String("detail", p.Detail))
	} else {
		r.Result = append(r.Result, slog.Int("status", int(c.status)))
	}
	switch {
	case c.safe() && p != nil:
		r.Effect = gate.RefusedRead
	case c.safe():
		r.Effect = gate.Read
	case p.GetUnknown(), p == nil && c.status == 0: // no problem and no status means that the handler panicked
		r.Result = append(r.Result, slog.String("outcome", "unknown"))
	case p != nil:
		r.Effect = gate.Refused
	}
	c.srv.audited.Write(c.r.Context(), r.Record)
}

// describeToken records a token's name and permissions, but not its hash. ttlMS may be 0.
func (r *auditRecord) describeToken(t *trivetpb.APIToken, ttlMS uint64) {
	r.describe(slog.String("name", t.Name), slog.Any("permissions", access.Permissions(t)))
	if t.Certificate != "" {
		r.describe(slog.String("certificate", t.Certificate))
	}
	if ttlMS != 0 {
		r.describe(slog.String("ttl", (time.Duration(ttlMS) * time.Millisecond).String()))
	}
}

func (r *auditRecord) describeIndex(spec *trivetpb.IndexSpec) {
	var fields []string
	for _, f := range spec.Fields {
		text := f.Field + ":" + strings.ToLower(f.Type.String())
		if f.Each {
			text += ":each"
		}
		fields = append(fields, text)
	}
	r.describe(slog.String("prefix", string(spec.Prefix)), slog.Bool("unique", spec.Unique), slog.Any("fields", fields))
	if spec.Strict {
		r.describe(slog.Bool("strict", true))
	}
}

// describeRestore records the backup and the state that it is about to replace.
func (u *upload) describeRestore() {
	file, now := u.info.Header, u.c.srv.node.Store().Stats()
	u.c.audit().describe(slog.String("cluster", file.Cluster), slog.Uint64("revision", file.Revision), slog.Uint64("keys", u.info.Keys),
		slog.String("state_hash", fmt.Sprintf("%016x", file.StateHash)),
		slog.Uint64("replaced_revision", now.Revision), slog.Uint64("replaced_keys", now.Keys))
}

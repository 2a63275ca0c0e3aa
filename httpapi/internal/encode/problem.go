package encode

import (
	"strconv"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// AppendProblem appends the problem as JSON of RFC 9457. docs/reference/http-conventions.md lists the members
// that a code has besides the standard ones.
func AppendProblem(b []byte, p *trivetpb.Problem) []byte {
	return AppendProblemAs(b, p, p.Cause().Info().Status)
}

// AppendProblemAs is like AppendProblem, but reports the given HTTP status instead of the one for the problem's
// code.
func AppendProblemAs(b []byte, p *trivetpb.Problem, status int) []byte {
	info := p.Cause().Info()
	b = append(b, `{"type":"urn:trivet:problem:`...)
	b = append(b, info.Name...)
	b = append(b, `","title":`...)
	b = strictjson.AppendString(b, info.Title)
	b = append(b, `,"status":`...)
	b = strconv.AppendInt(b, int64(status), 10)
	if p.Detail != "" {
		b = append(b, `,"detail":`...)
		b = strictjson.AppendString(b, p.Detail)
	}
	b = append(b, `,"code":"`...)
	b = append(b, info.Name...)
	if p.Subcode != "" {
		b = append(b, `","subcode":"`...)
		b = append(b, p.Subcode...)
	}
	b = append(b, `","outcome":"`...)
	if p.Unknown {
		b = append(b, "unknown"...)
	} else {
		b = append(b, "not_applied"...)
	}
	b = append(b, `","retryable":`...)
	b = strconv.AppendBool(b, info.Retryable)
	if p.Operation != "" {
		b = AppendText(append(b, ','), "operation", p.Operation)
	}
	if len(p.Key) > 0 {
		b = strictjson.AppendBytes(append(b, ','), "key", p.Key)
	}
	switch p.Cause() {
	case trivetpb.Code_PRECONDITION_FAILED:
		b = AppendNumber(b, `,"mod_revision":`, p.ModRevision)
	case trivetpb.Code_COMPACTED:
		b = AppendNumber(b, `,"compact_revision":`, p.CompactRevision)
		b = AppendNumber(b, `,"revision":`, p.Revision)
	case trivetpb.Code_FUTURE_REVISION:
		b = AppendNumber(b, `,"revision":`, p.Revision)
	case trivetpb.Code_TOO_LARGE, trivetpb.Code_HEADERS_TOO_LARGE:
		b = AppendNumber(b, `,"limit":`, p.Limit)
	case trivetpb.Code_OUT_OF_BOUNDS:
		b = appendRemaining(appendCounter(append(b, ','), p.Value), p.RemainingMs)
	case trivetpb.Code_NOT_UNIQUE, trivetpb.Code_NOT_INDEXABLE:
		b = AppendText(append(b, ','), "index", p.Index)
	case trivetpb.Code_LOCKED:
		if p.Holder != nil {
			b = append(b, `,"holder":`...)
			b = append(b, apijson.Marshal(holder(p.Holder))...)
		}
	}
	return append(b, '}')
}

// KeyNotFound returns the problem of a get that finds nothing.
func KeyNotFound() *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_KEY_NOT_FOUND}
}

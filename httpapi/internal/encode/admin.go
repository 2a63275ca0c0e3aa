package encode

import (
	"strconv"

	"trivet/httpapi/internal/request"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store"
)

func appendQuotaLimit(b []byte, prefix string, limit uint64) []byte {
	return AppendNumber(AppendText(append(b, '{'), "prefix", prefix), `,"limit_bytes":`, limit)
}

// Quotas writes a list of prefix quotas.
func (w *Writer) Quotas(quotas []store.PrefixQuota) {
	w.Buf.B = append(w.Buf.B, `{"quotas":`...)
	w.appendArray(len(quotas), func(b []byte, i int) []byte {
		q := quotas[i]
		b = AppendNumber(appendQuotaLimit(b, q.Prefix, q.LimitBytes), `,"used_bytes":`, q.UsedBytes)
		if q.EvictableBytes > 0 {
			b = AppendNumber(b, `,"evictable_bytes":`, q.EvictableBytes)
		}
		b = strconv.AppendBool(append(b, `,"indexes":`...), q.Indexes)
		return append(strconv.AppendBool(append(b, `,"counting":`...), q.Counting()), '}')
	})
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

// Quota encodes the new limit of a prefix.
func Quota(prefix string, limit uint64) []byte {
	return append(appendQuotaLimit(nil, prefix, limit), '}', '\n')
}

// appendToken appends the fields of a token.
func appendToken(b []byte, t *trivetpb.APIToken, clock uint64) []byte {
	b = AppendText(b, "id", access.FormatID(t.Id))
	b = AppendText(append(b, ','), "name", t.Name)
	b = appendBool(b, `,"admin":`, t.Admin)
	b = appendBool(b, `,"metrics":`, t.Metrics)
	b = append(b, `,"rules":[`...)
	for i, rule := range t.Rules {
		if i > 0 {
			b = append(b, ',')
		}
		name, prefix := access.RuleField(rule)
		b = strictjson.AppendBytes(append(b, '{'), name, prefix)
		for word, right := range request.Rights {
			if right == rule.Right {
				b = AppendText(append(b, ','), "right", word)
			}
		}
		b = append(b, '}')
	}
	b = AppendDuration(append(b, ']'), `,"age":`, max(clock, t.CreatedMs)-t.CreatedMs)
	if t.DeadlineMs != 0 {
		b = AppendDuration(b, `,"remaining":`, max(clock, t.DeadlineMs)-clock)
	}
	if t.Certificate != "" {
		b = AppendText(append(b, ','), "certificate", t.Certificate)
	}
	if t.Join {
		b = appendBool(b, `,"join":`, true)
		b = AppendText(append(b, ','), "used_by", string(t.UsedBy))
	}
	return b
}

// Token encodes an API token, with its secret unless that is empty.
func Token(token *trivetpb.APIToken, secret string, clockMS uint64) []byte {
	b := []byte{'{'}
	if secret != "" {
		b = append(AppendText(b, "token", secret), ',')
	}
	b = appendToken(b, token, clockMS)
	return append(b, '}', '\n')
}

// Tokens writes a list of API tokens.
func (w *Writer) Tokens(revision uint64, tokens *store.APITokens, clockMS uint64) {
	w.Buf.B = AppendNumber(w.Buf.B, `{"revision":`, revision)
	w.Buf.B = append(w.Buf.B, `,"tokens":[`...)
	first := true
	for token := range tokens.All() {
		if !first {
			w.Buf.B = append(w.Buf.B, ',')
		}
		first = false
		w.Buf.B = append(appendToken(append(w.Buf.B, '{'), token.APIToken, clockMS), '}')
		if !w.Out.Spill() {
			break
		}
	}
	w.Buf.B = append(w.Buf.B, ']', '}', '\n')
}

package encode

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"trivet/internal/access"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

func appendQuotaLimit(b []byte, prefix string, limit uint64) []byte {
	return AppendNumber(AppendText(append(b, '{'), "prefix", prefix), `,"limit_bytes":`, limit)
}

func appendQuotaUsage(b []byte, q store.PrefixQuota) []byte {
	b = AppendNumber(b, `,"used_bytes":`, q.UsedBytes)
	if q.EvictableBytes > 0 {
		b = AppendNumber(b, `,"evictable_bytes":`, q.EvictableBytes)
	}
	b = strconv.AppendBool(append(b, `,"indexes":`...), q.Indexes)
	return strconv.AppendBool(append(b, `,"counting":`...), q.Counting())
}

// Quotas writes the quotas of totals, and then each quota for children, followed by its overrides.
func (w *Writer) Quotas(totals []store.PrefixQuota, parents []store.ChildQuota, overrides func(parent string) iter.Seq[store.PrefixQuota]) {
	w.Buf.B = append(w.Buf.B, `{"quotas":[`...)
	separator := ""
	write := func(q store.PrefixQuota, rest string) bool {
		b := appendQuotaUsage(appendQuotaLimit(append(w.Buf.B, separator...), q.Prefix, q.LimitBytes), q)
		w.Buf.B, separator = append(b, rest...), ","
		return w.Out.Spill()
	}
	for _, q := range totals {
		if !write(q, "}") {
			return
		}
	}
	for _, q := range parents {
		if q.LimitBytes != 0 && !write(q.PrefixQuota, fmt.Sprintf(`,"each":true,"children":%d,"near_limit":%d}`, q.Children, q.NearLimit)) {
			return
		}
		for child := range overrides(q.Prefix) {
			if !write(child, `,"override":true}`) {
				return
			}
		}
	}
	w.Buf.B = append(w.Buf.B, ']', '}', '\n')
}

// Quota encodes the new limit of a prefix.
func Quota(prefix string, limit uint64) []byte {
	return append(appendQuotaLimit(nil, prefix, limit), '}', '\n')
}

// Token returns an API token, with its secret unless that is empty.
func Token(t *trivetpb.APIToken, secret string, clockMS, unixMS uint64) apijson.Token {
	doc := apijson.Token{
		Secret: secret, ID: access.FormatID(t.Id), Name: t.Name, Admin: t.Admin, Metrics: t.Metrics,
		Age: apijson.Milliseconds(max(clockMS, t.CreatedMs) - t.CreatedMs), Certificate: t.Certificate, Join: t.Join,
	}
	for _, rule := range t.Rules {
		kind, prefix := access.RuleField(rule)
		doc.Rules = append(doc.Rules, apijson.NewRule(kind, string(prefix), strings.ToLower(rule.Right.String())))
	}
	if t.DeadlineMs != 0 {
		doc.Remaining = new(apijson.Milliseconds(store.TokenRemainingMS(t, clockMS, unixMS)))
	}
	if t.Join {
		doc.UsedBy = new(string(t.UsedBy))
	}
	return doc
}

// Tokens writes a list of API tokens.
func (w *Writer) Tokens(revision uint64, tokens *store.APITokens, clockMS, unixMS uint64) {
	list := apijson.ListOf(slices.Collect(tokens.All()), func(t *access.Token) apijson.Token { return Token(t.APIToken, "", clockMS, unixMS) })
	w.document(apijson.Tokens{Revision: revision, Tokens: list})
}

package encode

import (
	"trivet/httpapi/internal/strictjson"
	"trivet/store"
)

// appendUsage appends the fields of a page that ?usage=true adds. direct is the usage of the page's items.
func (w *Writer) appendUsage(v *store.View, prefixes []string, direct store.KeyUsage, counted func() bool) {
	w.Buf.B = append(w.Buf.B, `,"usage":`...)
	w.appendArray(len(prefixes), func(b []byte, i int) []byte {
		b = append(strictjson.AppendBytes(append(b, '{'), "prefix", prefixes[i]), ',')
		b = appendKeyUsage(b, v.Usage(store.PrefixRange([]byte(prefixes[i])), counted))
		if q, ok := v.QuotaOf(prefixes[i]); ok {
			b = append(appendQuotaUsage(AppendNumber(b, `,"quota":{"limit_bytes":`, q.LimitBytes), q), '}')
		}
		return append(b, '}')
	})
	w.Buf.B = append(appendKeyUsage(append(w.Buf.B, `,"item_usage":{`...), direct), '}')
}

func appendKeyUsage(b []byte, u store.KeyUsage) []byte {
	return AppendNumber(AppendNumber(b, `"keys":`, u.Keys), `,"bytes":`, u.Bytes)
}

package encode

import (
	"strconv"
	"strings"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// appendIndex appends an index's definition and state.
func appendIndex(b []byte, info store.IndexInfo) []byte {
	b = AppendText(append(b, '{'), "name", info.Spec.Name)
	b = strictjson.AppendBytes(append(b, ','), "prefix", info.Spec.Prefix)
	b = strconv.AppendBool(append(b, `,"unique":`...), info.Spec.Unique)
	if info.Spec.Strict {
		b = append(b, `,"strict":true`...)
	}
	b = append(b, `,"fields":[`...)
	for i, column := range info.Spec.Fields {
		if i > 0 {
			b = append(b, ',')
		}
		b = AppendText(append(b, '{'), "field", column.Field)
		b = AppendText(append(b, ','), "type", strings.ToLower(column.Type.String()))
		if column.FoldAscii {
			b = append(b, `,"fold":"ascii"`...)
		}
		if column.Default != "" {
			b = append(append(b, `,"default":`...), column.Default...)
		}
		if column.Each {
			b = append(b, `,"each":true`...)
		}
		b = append(b, '}')
	}
	b = AppendText(append(b, "],"...), "state", indexState(info.State))
	switch info.State {
	case trivetpb.SnapshotIndex_BUILDING:
		b = AppendNumber(b, `,"scanned":`, info.Scanned)
	case trivetpb.SnapshotIndex_FAILED:
		b = AppendText(append(b, ','), "error", info.Error)
	}
	b = AppendNumber(b, `,"entries":`, info.Entries)
	b = AppendNumber(b, `,"skipped":`, info.Skipped)
	b = AppendNumber(b, `,"bytes":`, info.Bytes)
	b = AppendNumber(b, `,"documents":`, info.Documents)
	return append(AppendNumber(b, `,"total":`, info.Total), '}')
}

// indexState returns the name of a state in responses.
func indexState(state trivetpb.SnapshotIndex_State) string { return strings.ToLower(state.String()) }

// Indexes writes a list of indexes.
func (w *Writer) Indexes(infos []store.IndexInfo) {
	w.Buf.B = append(w.Buf.B, `{"indexes":`...)
	w.appendArray(len(infos), func(b []byte, i int) []byte { return appendIndex(b, infos[i]) })
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

// Index encodes an index's definition and state.
func Index(info store.IndexInfo) []byte { return append(appendIndex(nil, info), '\n') }

func (w *Writer) appendOmitted(name string, count uint64, keys []store.OmittedKey) {
	w.appendFindings(name, count, len(keys), func(b []byte, i int) []byte {
		b = strictjson.AppendBytes(append(b, '{'), "key", []byte(keys[i].Key))
		return append(AppendText(append(b, ','), "reason", keys[i].Reason), '}')
	})
}

func (w *Writer) appendFindings(name string, count uint64, listed int, item func(b []byte, i int) []byte) {
	w.Buf.B = append(AppendNumber(w.Buf.B, `,"`+name+`":{"count":`, count), `,"items":`...)
	w.appendArray(listed, item)
	w.Buf.B = append(w.Buf.B, '}')
}

// IndexReport writes an index's report: the skipped and incomplete documents, and the groups of duplicates.
func (w *Writer) IndexReport(revision uint64, r store.IndexReport) {
	w.Buf.B = AppendNumber(AppendNumber(w.Buf.B, `{"revision":`, revision), `,"total":`, r.Total)
	w.appendOmitted("skipped", r.SkippedCount, r.Skipped)
	w.appendOmitted("incomplete", r.IncompleteCount, r.Incomplete)
	w.appendFindings("duplicates", r.DuplicateCount, len(r.Duplicates), func(b []byte, i int) []byte {
		b = append(AppendNumber(b, `{"count":`, r.Duplicates[i].Count), `,"items":[`...)
		for j, key := range r.Duplicates[i].Keys {
			if j > 0 {
				b = append(b, ',')
			}
			b = append(strictjson.AppendBytes(append(b, '{'), "key", []byte(key)), '}')
		}
		return append(b, "]}"...)
	})
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

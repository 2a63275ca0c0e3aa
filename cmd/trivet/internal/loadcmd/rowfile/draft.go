package rowfile

import (
	"encoding/binary"

	"trivet/cmd/trivet/internal/jsonobj"
)

// A CSV export knows its header only after the last row. A draft is a row that is formatted before then, for the
// columns found so far. It has the number of its cells as four bytes, those cells, the cell for TTLColumn, and the
// length of that cell as one byte. TTLColumn is kept apart because it comes last.

// AppendDraft adds the fields of a row returned by [Writer.Fields] to the columns, and appends the row's draft to b.
// It counts the cells as Write does. It is for CSV without Selected. Call EndDrafts and Begin after the last row.
func (w *Writer) AppendDraft(b []byte, row []jsonobj.Member) ([]byte, error) {
	ttl := jsonobj.Member{Value: null}
	w.cells = w.cells[:0]
	for guess, m := range row {
		if m.Name == TTLColumn {
			ttl, w.hasTTL = m, true
			continue
		}
		i, ok := w.Columns.find(m.Name, guess)
		if !ok {
			i = len(w.Columns.names)
			if err := w.Columns.Add(m.Name); err != nil {
				return nil, err
			}
		}
		for len(w.cells) <= i {
			w.cells = append(w.cells, jsonobj.Member{Value: null})
		}
		w.cells[i] = m
	}
	b = w.appendLine(binary.LittleEndian.AppendUint32(b, uint32(len(w.cells))), w.cells, false)
	end := len(b)
	b = w.appendCell(b, ttl.Value, w.marks(ttl))
	w.MarkHeader = w.MarkHeader || w.Marked > 0
	return append(b, byte(len(b)-end)), nil
}

// EndDrafts completes the columns. TTLColumn is added last, so that it does not affect the positions of the others.
func (w *Writer) EndDrafts() error {
	if !w.hasTTL {
		return nil
	}
	return w.Columns.Add(TTLColumn)
}

// WriteDraft writes the row that a draft represents.
func (w *Writer) WriteDraft(draft []byte) error {
	width, last := int(binary.LittleEndian.Uint32(draft)), len(draft)-1
	end := last - int(draft[last])
	b := append(w.line[:0], draft[4:end]...)
	for range len(w.Columns.names) - width {
		b = append(b, ',')
	}
	w.line = append(append(b, draft[end:last]...), '\n')
	_, err := w.Out.Write(w.line)
	return err
}

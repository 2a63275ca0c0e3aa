package encode

import (
	"io"
	"slices"

	"trivet/internal/apijson"
)

// document writes a document of package apijson in pieces, between which the output may send what it has.
func (w *Writer) document(doc any) {
	_ = apijson.Write(spillingWriter{w}, doc) // fails only if the output has failed
}

// spillingWriter appends to the buffer of a Writer, and fails once its output has failed.
type spillingWriter struct{ *Writer }

// elementBytes is about the size of an element of a list. The encoder writes its whole buffer at once, which a
// long key can enlarge beyond the PieceBytes that the output has reserved.
const elementBytes = 256

func (w spillingWriter) Write(text []byte) (n int, _ error) {
	for piece := range slices.Chunk(text, elementBytes) {
		if !w.Out.Spill() {
			return n, io.ErrClosedPipe
		}
		w.Buf.B, n = append(w.Buf.B, piece...), n+len(piece)
	}
	return n, nil
}

package h2

import (
	"bytes"
	"errors"
	"io"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// refusedBytes is how much Refuse reads at most while it waits for a request.
const refusedBytes = 64 << 10

// Begins reports whether the first four or more bytes of a connection are those of HTTP/2.
func Begins(read []byte) bool { return bytes.HasPrefix(read, []byte(http2.ClientPreface[:4])) }

// Refuse is for a connection that will not be served: it gives the first request this answer, and tells the peer that no other one is looked at. read
// is what was read from rw already. The fields, and the body, must each fit into 16 KiB. The caller sets deadlines before, and closes rw afterwards.
func Refuse(rw io.ReadWriter, read []byte, fields []hpack.HeaderField, body []byte) error {
	in := io.LimitReader(io.MultiReader(bytes.NewReader(read), rw), refusedBytes)
	if err := readPreface(in); err != nil {
		return err
	}
	framer := http2.NewFramer(rw, in)
	framer.SetMaxReadFrameSize(refusedBytes)
	framer.ReadMetaHeaders, framer.MaxHeaderListSize = hpack.NewDecoder(4096, nil), refusedBytes
	if err := framer.WriteSettings(); err != nil {
		return err
	}
	for {
		frame, err := framer.ReadFrame()
		if err != nil {
			return err
		}
		switch frame := frame.(type) {
		case *http2.SettingsFrame:
			if !frame.IsAck() {
				_ = framer.WriteSettingsAck() // if that fails, so does the answer
			}
		case *http2.MetaHeadersFrame:
			if frame.PseudoValue("method") == "HEAD" {
				body = nil
			}
			var block bytes.Buffer
			encoder := hpack.NewEncoder(&block)
			encoder.SetMaxDynamicTableSize(0) // whatever the peer has set
			for _, field := range fields {
				_ = encoder.WriteField(field) // to memory
			}
			return errors.Join(
				framer.WriteHeaders(http2.HeadersFrameParam{StreamID: frame.StreamID, BlockFragment: block.Bytes(), EndHeaders: true}),
				framer.WriteData(frame.StreamID, true, body),
				framer.WriteGoAway(frame.StreamID, http2.ErrCodeNo, nil))
		}
	}
}

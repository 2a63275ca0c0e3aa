package client

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math"
	"slices"
	"sync"

	"trivet/internal/trivetpb"
)

// A watch stream is a sequence of length-prefixed protobuf frames.

// wireFrame is a decoded frame.
type wireFrame struct {
	kind     trivetpb.WatchFrame_Type
	revision uint64
	events   []Event
	items    []Item
	// problem is the error that ends the stream or, in a progress frame, the reason why the member may be
	// missing changes. It is nil otherwise.
	problem *trivetpb.Problem
}

// unknownFrame stands for every frame type of a newer server.
const unknownFrame = trivetpb.WatchFrame_ERROR + 1

// leaderless reports whether this is a progress frame from a member without a leader, which may be missing
// changes.
func (f *wireFrame) leaderless() bool {
	return f.kind == trivetpb.WatchFrame_PROGRESS && f.problem != nil
}

// check rejects a frame that lacks a required field. It accepts unknown kinds, which come from a newer server.
func (f *wireFrame) check() error {
	switch {
	case f.kind == unknownFrame:
		return nil
	case f.kind == trivetpb.WatchFrame_UNSPECIFIED:
		return missing("type")
	case f.kind == trivetpb.WatchFrame_ERROR && f.problem == nil:
		return missing("problem")
	case f.kind != trivetpb.WatchFrame_ERROR && f.revision == 0:
		return missing("revision")
	case f.revision == math.MaxUint64:
		return errors.New("frame revision is out of range")
	}
	return nil
}

// minEventSize is the smallest encoded size of a valid event, including its tag and length. An item is larger.
const minEventSize = 2 + 2 + 3 + 2

// protoFrame decodes a WatchFrame. The result does not alias b.
func protoFrame(b []byte) (f wireFrame, err error) {
	var kind uint64
	messages := 0
	for rest := b; len(rest) > 0; {
		field, number, _, after, ok := protoField(rest)
		switch rest = after; {
		case !ok:
			return f, errMalformed
		case field == 1:
			kind = number
		case field == 3 || field == 4:
			messages++
		}
	}
	if kind >= uint64(unknownFrame) {
		return wireFrame{kind: unknownFrame}, nil // its fields may have other meanings
	}
	// The generated code allocates a message for each event or item, so a frame of empty ones would take a
	// large multiple of its size in memory.
	var m trivetpb.WatchFrame
	if messages > len(b)/minEventSize || m.UnmarshalVT(b) != nil {
		return f, errMalformed
	}
	f = wireFrame{kind: m.Type, revision: m.Revision, problem: m.Problem}
	switch f.kind {
	case trivetpb.WatchFrame_CHANGE:
		if len(m.Events) == 0 {
			return f, missing("events")
		}
		f.events = make([]Event, len(m.Events))
		for i := 0; i < len(m.Events) && err == nil; i++ {
			f.events[i], err = eventOf(m.Events[i])
		}
	case trivetpb.WatchFrame_ITEMS:
		f.items = make([]Item, len(m.Items))
		for i := 0; i < len(m.Items) && err == nil; i++ {
			f.items[i], err = completeItemOf(m.Items[i])
		}
	}
	return f, err
}

func eventOf(m *trivetpb.WatchEvent) (e Event, err error) {
	e = Event{Type: EventPut, Expired: m.Expired, Evicted: m.Evicted}
	switch {
	case m.Item == nil:
		err = missing("item")
	case !m.Deleted:
		e.Item, err = completeItemOf(m.Item)
	case len(m.Item.Key) == 0 || m.Item.ModRevision == 0:
		err = missing("key or mod_revision")
	default:
		e.Type, e.Item = EventDelete, itemOf(m.Item, true)
	}
	if err == nil && m.Prev != nil {
		e.Prev = new(Item)
		*e.Prev, err = completeItemOf(m.Prev)
	}
	return e, err
}

// completeItemOf is itemOf for an item that must have all its fields.
func completeItemOf(m *trivetpb.Item) (Item, error) {
	it := itemOf(m, false)
	it.Value = slices.Clip(it.Value) // an append must not write to memory that a copy of the item shares
	return it, it.missingField(len(it.Key))
}

// frameReader reads frames from a stream. It belongs to one goroutine.
type frameReader struct {
	in *bufio.Reader
	// limit is the largest size of a frame, in bytes.
	limit int64
	// used is the number of buffered bytes that the last frame occupies. The following call to next discards
	// them.
	used int
}

// frameBuffer is the size of the read-ahead buffer.
const frameBuffer = 16 << 10

var frameBuffers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, frameBuffer) }}

var errFrameTooLong = errors.New("the frame is too long")

func newFrameReader(in io.Reader, limit int64) *frameReader {
	r := &frameReader{in: frameBuffers.Get().(*bufio.Reader), limit: limit}
	r.in.Reset(in)
	return r
}

func (r *frameReader) free() {
	r.in.Reset(nil)
	frameBuffers.Put(r.in)
	r.in = nil
}

// buffered reports whether the next frame has arrived completely, so that next does not wait.
func (r *frameReader) buffered() bool {
	b, _ := r.in.Peek(r.in.Buffered())
	b = b[r.used:]
	size, n := uvarint(b)
	return n > 0 && size <= uint64(len(b)-n)
}

// next returns the next frame, or io.EOF if the stream ends between frames.
func (r *frameReader) next() (f wireFrame, err error) {
	if _, err = r.in.Discard(r.used); err != nil {
		return f, err
	}
	r.used = 0
	raw, err := r.message()
	if err != nil {
		return f, err
	}
	if f, err = protoFrame(raw); err == nil {
		err = f.check()
	}
	if err != nil {
		err = &frameError{err}
	}
	return f, err
}

// frameError is the error of a frame that arrived completely and is malformed.
type frameError struct{ err error }

func (e *frameError) Error() string { return e.err.Error() }

// message returns the bytes of the next message, which are valid until next is called again.
func (r *frameReader) message() ([]byte, error) {
	var size uint64
	for n := 0; ; n++ {
		b, err := r.in.ReadByte()
		if err != nil {
			if n > 0 && err == io.EOF {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
		if n == 9 {
			return nil, &frameError{errMalformed}
		}
		size |= uint64(b&0x7f) << (7 * n)
		if b < 0x80 {
			break
		}
	}
	switch {
	case size > uint64(r.limit):
		return nil, errFrameTooLong
	case size > uint64(r.in.Size()):
		// The declared size is untrusted, so grow the buffer only as data arrives.
		var long bytes.Buffer
		if _, err := io.CopyN(&long, r.in, int64(size)); err != nil {
			return nil, unexpectedEOF(err)
		}
		return long.Bytes(), nil
	}
	raw, err := r.in.Peek(int(size))
	if err != nil {
		return nil, unexpectedEOF(err)
	}
	r.used = int(size)
	return raw, nil
}

func unexpectedEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

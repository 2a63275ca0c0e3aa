package httpapi

import (
	"bytes"

	"trivet/store"
	"trivet/trivetpb"
)

// watchForm is the encoding of a watch's frames. Bit 0 says whether events include the previous
// item. The other bits select the format: lines of JSON (neither is set), server-sent events or
// protobuf. A store.Frame keeps its encodings under this number.
type watchForm int

const (
	formPrev watchForm = 1 << iota
	formSSE
	formProto
	// formJSONValues is for ?values=json. A store.Frame does not cache these encodings.
	formJSONValues
	// watchForms is the number of cached forms. No form has both format bits.
	watchForms = formProto + formPrev + 1
)

// Compiles only if a store.Frame has room for every form.
var _ [store.FrameEncodings - watchForms]struct{}

// formOf returns the form for a negotiated media type and the parameters prev and values.
func formOf(mediaType string, prev bool, values valueForm) (f watchForm) {
	if prev {
		f |= formPrev
	}
	switch mediaType {
	case eventStream:
		f |= formSSE
	case protobuf:
		f |= formProto
	}
	if values == jsonValues && !f.isProto() {
		f |= formJSONValues
	}
	return f
}

// isProto reports whether frames are encoded in protobuf.
func (f watchForm) isProto() bool { return f&formProto != 0 }

func (f watchForm) values() valueForm {
	if f&formJSONValues != 0 {
		return jsonValues
	}
	return textValues
}

// mediaType returns the Content-Type of the response.
func (f watchForm) mediaType() string {
	switch {
	case f&formSSE != 0:
		return eventStream + "; charset=utf-8" // some clients assume Latin-1 for text
	case f&formProto != 0:
		return protobuf
	}
	return ndjsonType
}

// appendBegin appends what comes before the JSON of a frame: nothing, or the first lines of a
// server-sent event. id is the revision after which an EventSource continues when it reconnects. It
// is left out if it is 0.
func (f watchForm) appendBegin(b []byte, kind string, id uint64) []byte {
	if f&formSSE == 0 {
		return b
	}
	if id != 0 {
		b = appendNumber(b, "id: ", id)
		b = append(b, '\n')
	}
	b = append(b, "event: "...)
	b = append(b, kind...)
	return append(b, "\ndata: "...)
}

// appendEnd appends what comes after the JSON of a frame. One data line is enough, because this
// JSON never has line breaks.
func (f watchForm) appendEnd(b []byte) []byte {
	if f&formSSE != 0 {
		b = append(b, '\n')
	}
	return append(b, '\n')
}

// appendRevision appends a frame that has only a revision: synced or progress.
func (f watchForm) appendRevision(b []byte, kind string, revision uint64) []byte {
	if f&formProto != 0 {
		at := len(b)
		b = appendFrameHead(appendRoom(b), protoFrameTypes[kind], revision)
		setLength(b, at)
		return b
	}
	b = f.appendBegin(b, kind, revision)
	b = append(b, `{"type":"`...)
	b = append(b, kind...)
	b = appendNumber(b, `","revision":`, revision)
	return f.appendEnd(append(b, '}'))
}

// noLeader is the problem in the progress frames of a member that knows no leader.
var noLeader = &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: "this member knows no leader, and may miss changes"}

// appendProgress appends a progress frame, which says that everything up to the revision was sent.
// If the member knows no leader, the frame has a problem that says so. The published JSON schema
// has no field for that, so in JSON such a member sends no progress at all.
func (f watchForm) appendProgress(b []byte, revision uint64, leaderless bool) []byte {
	switch {
	case !leaderless:
		return f.appendRevision(b, "progress", revision)
	case f&formProto != 0:
		return appendProtoProblem(b, trivetpb.WatchFrame_PROGRESS, revision, noLeader)
	}
	return b
}

// appendError appends the last frame of a watch that must end. It has no id, so a caller that
// reconnects continues after the last event that it got.
func (f watchForm) appendError(b []byte, p *trivetpb.Problem) []byte {
	if f&formProto != 0 {
		return appendProtoProblem(b, trivetpb.WatchFrame_ERROR, 0, p)
	}
	b = f.appendBegin(b, "error", 0)
	b = append(b, `{"type":"error","problem":`...)
	return f.appendEnd(append(appendProblem(b, p), '}'))
}

// protoFrameTypes maps the names of frame types to their protobuf values.
var protoFrameTypes = map[string]trivetpb.WatchFrame_Type{
	"synced": trivetpb.WatchFrame_SYNCED, "progress": trivetpb.WatchFrame_PROGRESS,
}

// beginItems appends the beginning of a frame of initial items. appendItem then appends each item.
// endItems completes the frame, and needs the index where it began.
func (f watchForm) beginItems(b []byte, revision uint64) []byte {
	if f&formProto != 0 {
		return appendFrameHead(appendRoom(b), trivetpb.WatchFrame_ITEMS, revision)
	}
	b = f.appendBegin(b, "items", 0)
	b = appendNumber(b, `{"type":"items","revision":`, revision)
	return append(b, `,"items":[`...)
}

func (f watchForm) appendItem(b []byte, it store.Item, first bool, out spiller) []byte {
	if f&formProto != 0 {
		return appendItemField(b, frameItems, &it, false) // not in pieces: endItems fills in the frame's length
	}
	if !first {
		b = append(b, ',')
	}
	return append(streamItemFields(append(b, '{'), &it, f.values(), out), '}')
}

func (f watchForm) endItems(b []byte, at int) []byte {
	if f&formProto != 0 {
		setLength(b, at)
		return b
	}
	return f.appendEnd(append(b, ']', '}'))
}

// watchEncoders has the functions that create the encodings of a frame.
var watchEncoders = func() (encoders [watchForms]func(*store.Frame) []byte) {
	for form := range watchForm(watchForms) {
		encoders[form] = func(f *store.Frame) []byte {
			buf := takeBuffer()
			defer buf.release()
			buf.b = form.appendChange(buf.b, f, neverSpill{})
			return bytes.Clone(buf.b)
		}
	}
	return encoders
}()

// appendFrame appends a frame of changes. A small one is encoded once for all watches.
func (f watchForm) appendFrame(b []byte, frame *store.Frame, out spiller) []byte {
	if f&formJSONValues != 0 || !frame.Small() {
		return f.appendChange(b, frame, out)
	}
	return appendPieces(b, frame.Encoded(int(f), watchEncoders[f]), out, appendRaw)
}

// appendChange encodes a frame of changes.
func (f watchForm) appendChange(b []byte, frame *store.Frame, out spiller) []byte {
	if f&formProto != 0 {
		return appendProtoChange(b, frame, f&formPrev != 0, out)
	}
	b = f.appendBegin(b, "change", frame.Revision)
	b = appendNumber(b, `{"type":"change","revision":`, frame.Revision)
	b = append(b, `,"events":[`...)
	for i := range frame.Events {
		if i > 0 {
			b = append(out.spill(b), ',')
		}
		b = appendEvent(b, &frame.Events[i], f&formPrev != 0, f.values(), out)
	}
	return f.appendEnd(append(b, ']', '}'))
}

func appendEvent(b []byte, e *store.Event, prev bool, form valueForm, out spiller) []byte {
	it := e.Item()
	if e.Deleted() {
		b = streamKey(append(b, `{"type":"delete",`...), it.Key)
		b = appendNumber(b, `,"mod_revision":`, it.ModRevision)
		if e.Expired() {
			b = append(b, `,"reason":"expired"`...)
		} else {
			b = append(b, `,"reason":"delete"`...)
		}
	} else {
		b = append(b, `{"type":"put",`...)
		b = streamItemFields(b, &it, form, out)
	}
	if prev {
		if it, ok := e.Prev(); ok {
			b = append(streamItemFields(append(b, `,"prev":{`...), &it, form, out), '}')
		}
	}
	return append(b, '}')
}

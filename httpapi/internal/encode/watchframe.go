package encode

import (
	"bytes"

	"trivet/httpapi/internal/media"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// WatchForm is the encoding of a watch's frames, as a set of flags. formPrev includes the previous item in
// events, and formJSONValues embeds JSON values. formSSE selects server-sent events, and formProto protobuf;
// with neither, frames are lines of JSON. A store.Frame uses the form as the index into its cache of encodings.
type WatchForm int

const (
	formPrev WatchForm = 1 << iota
	formSSE
	formProto
	// formJSONValues is for ?values=json. A store.Frame does not cache these encodings.
	formJSONValues
	// watchForms is the number of cached forms. No form has both format bits.
	watchForms = formProto + formPrev + 1
)

// This asserts at compile time that a store.Frame has room for all cached forms.
var _ [store.FrameEncodings - watchForms]struct{}

// WatchFormOf returns the form for a negotiated media type and the parameters prev and values.
func WatchFormOf(mediaType string, prev bool, values ValueForm) (f WatchForm) {
	if prev {
		f |= formPrev
	}
	switch mediaType {
	case media.EventStream:
		f |= formSSE
	case media.Protobuf:
		f |= formProto
	}
	if values == JSONValues && !f.IsProto() {
		f |= formJSONValues
	}
	return f
}

// IsProto reports whether frames are encoded in protobuf.
func (f WatchForm) IsProto() bool { return f&formProto != 0 }

func (f WatchForm) values() ValueForm {
	if f&formJSONValues != 0 {
		return JSONValues
	}
	return TextValues
}

// MediaType returns the Content-Type of the response.
func (f WatchForm) MediaType() string {
	switch {
	case f&formSSE != 0:
		return media.EventStream + "; charset=utf-8" // some clients assume Latin-1 for text
	case f&formProto != 0:
		return media.Protobuf
	}
	return media.NDJSON
}

// appendBegin appends what comes before the JSON of a frame: nothing, or the first lines of a
// server-sent event. id is the revision after which an EventSource continues when it reconnects. It
// is left out if it is 0.
func (f WatchForm) appendBegin(b []byte, kind string, id uint64) []byte {
	if f&formSSE == 0 {
		return b
	}
	if id != 0 {
		b = AppendNumber(b, "id: ", id)
		b = append(b, '\n')
	}
	b = append(b, "event: "...)
	b = append(b, kind...)
	return append(b, "\ndata: "...)
}

// appendEnd appends what comes after the JSON of a frame. One data line is enough, because this
// JSON never has line breaks.
func (f WatchForm) appendEnd(b []byte) []byte {
	if f&formSSE != 0 {
		b = append(b, '\n')
	}
	return append(b, '\n')
}

// AppendRevision appends a frame that has only a revision: synced or progress.
func (f WatchForm) AppendRevision(b []byte, kind string, revision uint64) []byte {
	if f&formProto != 0 {
		at := len(b)
		b = appendFrameHead(appendRoom(b), protoFrameTypes[kind], revision)
		setLength(b, at)
		return b
	}
	b = f.appendBegin(b, kind, revision)
	b = append(b, `{"type":"`...)
	b = append(b, kind...)
	b = AppendNumber(b, `","revision":`, revision)
	return f.appendEnd(append(b, '}'))
}

// noLeader is the problem in the progress frames of a member that knows no leader.
var noLeader = &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: "this member knows no leader or is far behind, and may miss changes"}

// AppendProgress appends a progress frame, which says that everything up to the revision was sent.
// If the member knows no leader, the frame has a problem that says so. The published JSON schema
// has no field for that, so in JSON such a member sends no progress at all.
func (f WatchForm) AppendProgress(b []byte, revision uint64, leaderless bool) []byte {
	switch {
	case !leaderless:
		return f.AppendRevision(b, "progress", revision)
	case f&formProto != 0:
		return appendProtoProblem(b, trivetpb.WatchFrame_PROGRESS, revision, noLeader)
	}
	return b
}

// AppendError appends the last frame of a watch that must end. It has no id, so a caller that
// reconnects continues after the last event that it got.
func (f WatchForm) AppendError(b []byte, p *trivetpb.Problem) []byte {
	if f&formProto != 0 {
		return appendProtoProblem(b, trivetpb.WatchFrame_ERROR, 0, p)
	}
	b = f.appendBegin(b, "error", 0)
	b = append(b, `{"type":"error","problem":`...)
	return f.appendEnd(append(AppendProblem(b, p), '}'))
}

// protoFrameTypes maps the names of frame types to their protobuf values.
var protoFrameTypes = map[string]trivetpb.WatchFrame_Type{
	"synced": trivetpb.WatchFrame_SYNCED, "progress": trivetpb.WatchFrame_PROGRESS,
}

// BeginItems appends the beginning of a frame of initial items. AppendItem then appends each item.
// EndItems completes the frame, and needs the index where it began.
func (f WatchForm) BeginItems(b []byte, revision uint64) []byte {
	if f&formProto != 0 {
		return appendFrameHead(appendRoom(b), trivetpb.WatchFrame_ITEMS, revision)
	}
	b = f.appendBegin(b, "items", 0)
	b = AppendNumber(b, `{"type":"items","revision":`, revision)
	return append(b, `,"items":[`...)
}

func (f WatchForm) AppendItem(b []byte, it store.Item, first bool, out Spiller) []byte {
	if f&formProto != 0 {
		return appendItemField(b, frameItems, &it, false) // not in pieces: EndItems fills in the frame's length
	}
	if !first {
		b = append(b, ',')
	}
	return append(streamItemFields(append(b, '{'), &it, f.values(), out), '}')
}

func (f WatchForm) EndItems(b []byte, at int) []byte {
	if f&formProto != 0 {
		setLength(b, at)
		return b
	}
	return f.appendEnd(append(b, ']', '}'))
}

// watchEncoders holds the frame encoder of each cached form.
var watchEncoders = func() (encoders [watchForms]func(*store.Frame) []byte) {
	for form := range WatchForm(watchForms) {
		encoders[form] = func(f *store.Frame) []byte {
			buf := TakeBuffer()
			defer buf.Release()
			buf.B = form.appendChange(buf.B, f, neverSpill{})
			return bytes.Clone(buf.B)
		}
	}
	return encoders
}()

// AppendFrame appends a frame of changes. A small frame is encoded once for all watches with the same form,
// unless the form has formJSONValues.
func (f WatchForm) AppendFrame(b []byte, frame *store.Frame, out Spiller) []byte {
	if f&formJSONValues != 0 || !frame.Small() {
		return f.appendChange(b, frame, out)
	}
	return appendPieces(b, frame.Encoded(int(f), watchEncoders[f]), out, appendRaw)
}

// appendChange encodes a frame of changes.
func (f WatchForm) appendChange(b []byte, frame *store.Frame, out Spiller) []byte {
	if f&formProto != 0 {
		return appendProtoChange(b, frame, f&formPrev != 0, out)
	}
	b = f.appendBegin(b, "change", frame.Revision)
	b = AppendNumber(b, `{"type":"change","revision":`, frame.Revision)
	b = append(b, `,"events":[`...)
	for i := range frame.Events {
		if i > 0 {
			b = append(out.Spill(b), ',')
		}
		b = appendEvent(b, &frame.Events[i], f&formPrev != 0, f.values(), out)
	}
	return f.appendEnd(append(b, ']', '}'))
}

func appendEvent(b []byte, e *store.Event, prev bool, form ValueForm, out Spiller) []byte {
	it := store.Item(e.Item())
	if e.Deleted() {
		b = streamKey(append(b, `{"type":"delete",`...), it.Key)
		b = AppendNumber(b, `,"mod_revision":`, it.ModRevision)
		switch {
		case e.Expired():
			b = append(b, `,"reason":"expired"`...)
		case e.Evicted():
			b = append(b, `,"reason":"evicted"`...)
		default:
			b = append(b, `,"reason":"delete"`...)
		}
	} else {
		b = append(b, `{"type":"put",`...)
		b = streamItemFields(b, &it, form, out)
	}
	if prev {
		if it, ok := e.Prev(); ok {
			b = append(streamItemFields(append(b, `,"prev":{`...), (*store.Item)(&it), form, out), '}')
		}
	}
	return append(b, '}')
}

package encode

import (
	"google.golang.org/protobuf/encoding/protowire"

	"trivet/internal/protoout"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// Items, pages and watch frames are encoded to protobuf by hand, field by field: building messages first would
// be most of the cost. A test decodes the result with the generated code.

// The field numbers in trivet.proto.
const (
	itemKey, itemValue, itemCreate, itemMod, itemVersion, itemLease, itemEvictable = 1, 2, 3, 4, 5, 6, 7

	frameType, frameRevision, frameEvents, frameItems, frameProblem = 1, 2, 3, 4, 5
	eventItem, eventDeleted, eventExpired, eventPrev, eventEvicted  = 1, 2, 3, 4, 5

	pageRevision, pageItems, pageCount, pageNext, pagePrefixes, pageCheck = 1, 2, 3, 4, 5, 6
	pageExamined, pageLast                                                = 7, 8

	resultRevision, resultGet, resultRange, resultPage = 1, 5, 6, 20
	gotItem                                            = 1
	rangedItems, rangedCount, rangedMore               = 1, 2, 3
)

func sizeItem(it *store.Item, keysOnly bool) int {
	n := protoout.SizeContent(len(it.Key)) + protoout.SizeUint(it.CreateRevision) + protoout.SizeUint(it.ModRevision) +
		protoout.SizeUint(it.Version) + protoout.SizeUint(it.Lease)
	if it.Evictable {
		n += 2
	}
	if !keysOnly {
		n += protoout.SizeContent(len(it.Value))
	}
	return n
}

// appendItemField appends an item as a field of the surrounding message.
func appendItemField(b []byte, field protowire.Number, it *store.Item, keysOnly bool) []byte {
	b = protoout.Len(b, field, sizeItem(it, keysOnly))
	b = protoout.Content(b, itemKey, it.Key)
	if !keysOnly {
		b = protoout.Content(b, itemValue, it.Value)
	}
	return appendProtoItemNumbers(b, it)
}

func appendProtoItemNumbers(b []byte, it *store.Item) []byte {
	b = protoout.Uint(b, itemCreate, it.CreateRevision)
	b = protoout.Uint(b, itemMod, it.ModRevision)
	b = protoout.Uint(b, itemVersion, it.Version)
	return protoout.Bool(protoout.Uint(b, itemLease, it.Lease), itemEvictable, it.Evictable)
}

// lengthRoom is the size of a length that is written before it is known. It is a varint padded with
// zeros, which every decoder accepts. Unlike protoout.Close, filling it in never moves what follows, which may be megabytes.
const lengthRoom = 5

// appendRoom leaves room for a length. setLength later fills it in with the number of bytes that
// were appended since.
func appendRoom(b []byte) []byte { return append(b, 0x80, 0x80, 0x80, 0x80, 0) }

func setLength(b []byte, at int) { putLength(b, at, len(b)-at-lengthRoom) }

func putLength(b []byte, at, length int) {
	n := uint64(length)
	for i := range lengthRoom - 1 {
		b[at+i] = byte(n>>(7*i)) | 0x80
	}
	b[at+lengthRoom-1] = byte(n >> (7 * (lengthRoom - 1)))
}

// appendFrameHead appends the first fields of a frame, which follow its length.
func appendFrameHead(b []byte, kind trivetpb.WatchFrame_Type, revision uint64) []byte {
	return protoout.Uint(protoout.Uint(b, frameType, uint64(kind)), frameRevision, revision)
}

// beginFrame appends the length and the first fields of a frame whose other fields have rest bytes in total.
func beginFrame(b []byte, kind trivetpb.WatchFrame_Type, revision uint64, rest int) []byte {
	at := len(b)
	b = appendFrameHead(appendRoom(b), kind, revision)
	putLength(b, at, len(b)-at-lengthRoom+rest)
	return b
}

func sizeEvent(e *store.Event, prev bool) int {
	it := store.Item(e.Item())
	n := protoout.SizeLen(sizeItem(&it, false))
	if e.Deleted() {
		n += 2
	}
	if e.Expired() || e.Evicted() {
		n += 2
	}
	if prev {
		if before, ok := e.Prev(); ok {
			n += protoout.SizeLen(sizeItem((*store.Item)(&before), false))
		}
	}
	return n
}

// appendProtoChange appends a frame of changes, with its length.
func appendProtoChange(b []byte, frame *store.Frame, prev bool, out Spiller) []byte {
	size := 0
	for i := range frame.Events {
		size += protoout.SizeLen(sizeEvent(&frame.Events[i], prev))
	}
	b = beginFrame(b, trivetpb.WatchFrame_CHANGE, frame.Revision, size)
	for i := range frame.Events {
		if i > 0 {
			b = out.Spill(b)
		}
		e := &frame.Events[i]
		it := store.Item(e.Item())
		b = streamItemField(protoout.Len(b, frameEvents, sizeEvent(e, prev)), eventItem, &it, out)
		if e.Deleted() {
			b = protoout.Uint(b, eventDeleted, 1)
		}
		if e.Expired() {
			b = protoout.Uint(b, eventExpired, 1)
		}
		if prev {
			if before, ok := e.Prev(); ok {
				b = streamItemField(b, eventPrev, (*store.Item)(&before), out)
			}
		}
		b = protoout.Bool(b, eventEvicted, e.Evicted())
	}
	return b
}

// AppendProtoItemFrame appends a frame with one initial item, with its length.
func AppendProtoItemFrame(b []byte, revision uint64, it *store.Item, out Spiller) []byte {
	b = beginFrame(b, trivetpb.WatchFrame_ITEMS, revision, protoout.SizeLen(sizeItem(it, false)))
	return streamItemField(b, frameItems, it, out)
}

// appendProtoProblem appends a frame with a problem, with its length.
func appendProtoProblem(b []byte, kind trivetpb.WatchFrame_Type, revision uint64, p *trivetpb.Problem) []byte {
	text, err := p.MarshalVT()
	if err != nil {
		panic(err) // cannot fail for a complete message
	}
	at := len(b)
	b = appendFrameHead(appendRoom(b), kind, revision)
	b = protoout.Content(b, frameProblem, text)
	setLength(b, at)
	return b
}

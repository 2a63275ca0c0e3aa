package etcdapi

import (
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // registers the codec that ours wraps
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"trivet/internal/protoout"
	"trivet/store"
)

// Unfiltered watches of a range receive the same events under different watch IDs. The events are therefore
// encoded once (with or without previous values), and each response prepends its own header.

// codec extends gRPC's protobuf codec to pass through pre-encoded responses.
type codec struct{ encoding.CodecV2 }

func newCodec() codec { return codec{encoding.GetCodecV2("proto")} }

func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	switch v := v.(type) {
	case encodedWatch:
		return v.buffers(), nil
	case charged:
		return v.marshal()
	}
	return c.CodecV2.Marshal(v)
}

// encodedWatch is an encoded WatchResponse, in parts. gRPC retains the bytes, so they must not be modified.
type encodedWatch [][]byte

func (e encodedWatch) buffers() mem.BufferSlice {
	buffers := make(mem.BufferSlice, len(e))
	for i, part := range e {
		buffers[i] = mem.SliceBuffer(part)
	}
	return buffers
}

// Field numbers from etcd's rpc.proto and kv.proto.
const (
	headerCluster  protowire.Number = 1
	headerMember   protowire.Number = 2
	headerRevision protowire.Number = 3
	headerTerm     protowire.Number = 4

	watchHeader   protowire.Number = 1
	watchID       protowire.Number = 2
	watchFragment protowire.Number = 7
	watchEvents   protowire.Number = 11

	eventType   protowire.Number = 1
	eventItem   protowire.Number = 2
	eventPrev   protowire.Number = 3
	eventDelete                  = 1

	itemKey     protowire.Number = 1
	itemCreate  protowire.Number = 2
	itemMod     protowire.Number = 3
	itemVersion protowire.Number = 4
	itemValue   protowire.Number = 5
	itemLease   protowire.Number = 6
)

// watchHeadBytes is an upper bound on what watchHead appends.
const watchHeadBytes = 64

// watchHead appends the fields of a WatchResponse that precede its events.
func (s *Server) watchHead(b []byte, id int64, revision uint64, fragment bool) []byte {
	var scratch [48]byte
	h := protoout.Uint(scratch[:0], headerCluster, idOf(s.node.ClusterID()))
	h = protoout.Uint(h, headerMember, s.member)
	h = protoout.Uint(h, headerRevision, revision)
	h = protoout.Uint(h, headerTerm, s.node.Term())
	b = append(protoout.Len(b, watchHeader, len(h)), h...)
	b = protoout.Uint(b, watchID, uint64(id))
	return protoout.Bool(b, watchFragment, fragment)
}

// encodings holds the frame encoders without and with previous values.
var encodings = [2]func(*store.Frame) []byte{
	func(f *store.Frame) []byte { return encodeFrame(f, false) },
	func(f *store.Frame) []byte { return encodeFrame(f, true) },
}

// encoded returns the events of the frame as fields of a WatchResponse. The bytes must not be changed.
func encoded(f *store.Frame, prev bool) []byte {
	way := 0
	if prev {
		way = 1
	}
	return f.Encoded(store.FrameEncodings+way, encodings[way])
}

// frameSize returns an upper bound on the encoded size of a frame.
func frameSize(f *store.Frame, prev bool) (size int) {
	for i := range f.Events {
		size += eventSize(&f.Events[i], prev)
	}
	return size
}

func encodeFrame(f *store.Frame, prev bool) []byte {
	b := make([]byte, 0, frameSize(f, prev))
	for i := range f.Events {
		b = appendEvent(b, &f.Events[i], prev)
	}
	return b
}

// itemOverhead is an upper bound on the encoded size of an item, excluding its key and value.
const itemOverhead = 64

func eventSize(e *store.Event, prev bool) int {
	size := itemOverhead + len(e.Key) + len(e.Item().Value)
	if prev {
		if before, ok := e.Prev(); ok {
			size += itemOverhead + len(e.Key) + len(before.Value)
		}
	}
	return size
}

// appendEvent appends an event as a field of a WatchResponse.
func appendEvent(b []byte, e *store.Event, prev bool) []byte {
	item := store.Item(e.Item())
	deleted := uint64(0)
	if e.Deleted() {
		deleted, item.Value = eventDelete, nil
	}
	size := sizeItem(&item)
	before, hasPrev := store.Item{}, false
	if prev {
		before, hasPrev = e.Prev()
	}
	total, prevSize := protoout.SizeUint(deleted)+protoout.SizeLen(size), 0
	if hasPrev {
		prevSize = sizeItem(&before)
		total += protoout.SizeLen(prevSize)
	}
	b = protoout.Uint(protoout.Len(b, watchEvents, total), eventType, deleted)
	b = appendItem(protoout.Len(b, eventItem, size), &item)
	if hasPrev {
		b = appendItem(protoout.Len(b, eventPrev, prevSize), &before)
	}
	return b
}

// appendPut appends a put event for the item.
func appendPut(b []byte, i *store.Item) []byte {
	size := sizeItem(i)
	b = protoout.Len(b, watchEvents, protoout.SizeLen(size))
	return appendItem(protoout.Len(b, eventItem, size), i)
}

// appendDelete appends a delete event for the item.
func appendDelete(b []byte, i *store.Item) []byte {
	size := sizeItem(i)
	b = protoout.Len(b, watchEvents, protoout.SizeUint(eventDelete)+protoout.SizeLen(size))
	return appendItem(protoout.Len(protoout.Uint(b, eventType, eventDelete), eventItem, size), i)
}

func sizeItem(i *store.Item) int {
	size := protoout.SizeContent(len(i.Key)) + protoout.SizeContent(len(i.Value))
	for _, n := range [...]uint64{i.CreateRevision, i.ModRevision, i.Version, i.Lease} {
		size += protoout.SizeUint(n)
	}
	return size
}

func appendItem(b []byte, i *store.Item) []byte {
	b = protoout.Content(b, itemKey, i.Key)
	b = protoout.Uint(b, itemCreate, i.CreateRevision)
	b = protoout.Uint(b, itemMod, i.ModRevision)
	b = protoout.Uint(b, itemVersion, i.Version)
	b = protoout.Content(b, itemValue, i.Value)
	return protoout.Uint(b, itemLease, i.Lease)
}

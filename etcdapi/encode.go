package etcdapi

import (
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // registers the codec that ours is made of
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"trivet/store"
)

// Watches of one range get the same events, each in an answer with a watch id of its own. So the events are encoded once,
// and an answer is a few bytes with those behind them.

// codec is gRPC's codec for protobuf, which also takes answers that are encoded already.
type codec struct{ encoding.CodecV2 }

func newCodec() codec { return codec{encoding.GetCodecV2("proto")} }

func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	if encoded, ok := v.(encodedWatch); ok {
		return mem.BufferSlice{mem.SliceBuffer(encoded)}, nil
	}
	return c.CodecV2.Marshal(v)
}

// encodedWatch is a WatchResponse that is encoded already.
type encodedWatch []byte

// The fields of etcd's messages that are encoded here, by their numbers in its rpc.proto and kv.proto.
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

func appendNumber(b []byte, field protowire.Number, n uint64) []byte {
	if n == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), n)
}

func appendBytes(b []byte, field protowire.Number, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), content)
}

// watchHeadBytes is more than watchHead appends.
const watchHeadBytes = 64

// watchHead appends what comes before the events of an answer.
func (s *Server) watchHead(b []byte, id int64, revision uint64, fragment bool) []byte {
	var room [48]byte
	h := appendNumber(room[:0], headerCluster, s.cluster)
	h = appendNumber(appendNumber(appendNumber(h, headerMember, s.member), headerRevision, revision), headerTerm, s.node.Term())
	b = appendNumber(appendBytes(b, watchHeader, h), watchID, uint64(id))
	if fragment {
		b = appendNumber(b, watchFragment, 1)
	}
	return b
}

// encodings are the two ways in which frames are encoded: without and with the items before the changes.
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

func encodeFrame(f *store.Frame, prev bool) []byte {
	size := 0
	for i := range f.Events {
		size += eventSize(&f.Events[i], prev)
	}
	b := make([]byte, 0, size)
	for i := range f.Events {
		b = appendEvent(b, &f.Events[i], prev)
	}
	return b
}

// itemOverhead is more than the numbers and the framing of an item take.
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
	item := e.Item()
	deleted := uint64(0)
	if e.Deleted() {
		deleted, item.Value = eventDelete, nil
	}
	size := sizeItem(&item)
	before, hasPrev := store.Item{}, false
	if prev {
		before, hasPrev = e.Prev()
	}
	total := protowire.SizeBytes(size) + protowire.SizeTag(eventItem)
	if deleted != 0 {
		total += 2
	}
	prevSize := 0
	if hasPrev {
		prevSize = sizeItem(&before)
		total += protowire.SizeBytes(prevSize) + protowire.SizeTag(eventPrev)
	}
	b = protowire.AppendVarint(protowire.AppendTag(b, watchEvents, protowire.BytesType), uint64(total))
	b = appendNumber(b, eventType, deleted)
	b = appendItem(protowire.AppendVarint(protowire.AppendTag(b, eventItem, protowire.BytesType), uint64(size)), &item)
	if hasPrev {
		b = appendItem(protowire.AppendVarint(protowire.AppendTag(b, eventPrev, protowire.BytesType), uint64(prevSize)), &before)
	}
	return b
}

// appendPut appends the event that gave an item its value.
func appendPut(b []byte, i *store.Item) []byte {
	size := sizeItem(i)
	b = protowire.AppendVarint(protowire.AppendTag(b, watchEvents, protowire.BytesType), uint64(protowire.SizeTag(eventItem)+protowire.SizeBytes(size)))
	return appendItem(protowire.AppendVarint(protowire.AppendTag(b, eventItem, protowire.BytesType), uint64(size)), i)
}

func sizeItem(i *store.Item) int {
	size := protowire.SizeTag(itemKey) + protowire.SizeBytes(len(i.Key))
	for _, n := range [...]uint64{i.CreateRevision, i.ModRevision, i.Version, i.Lease} {
		if n != 0 {
			size += 1 + protowire.SizeVarint(n)
		}
	}
	if len(i.Value) > 0 {
		size += protowire.SizeTag(itemValue) + protowire.SizeBytes(len(i.Value))
	}
	return size
}

func appendItem(b []byte, i *store.Item) []byte {
	b = protowire.AppendString(protowire.AppendTag(b, itemKey, protowire.BytesType), i.Key)
	b = appendNumber(appendNumber(appendNumber(b, itemCreate, i.CreateRevision), itemMod, i.ModRevision), itemVersion, i.Version)
	if len(i.Value) > 0 {
		b = appendBytes(b, itemValue, i.Value)
	}
	return appendNumber(b, itemLease, i.Lease)
}

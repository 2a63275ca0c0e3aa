package blackbox

import (
	"encoding/binary"

	"trivet/internal/trivetpb"
)

// Protobuf responses for tests that imitate a member.

const protobufType = "application/x-protobuf"

// wire returns a message as it is sent.
func wire(m interface{ MarshalVT() ([]byte, error) }) string {
	text, err := m.MarshalVT()
	if err != nil {
		panic(err)
	}
	return string(text)
}

// sized prefixes a message, or invalid bytes, with its length, as in a watch stream.
func sized(message string) string {
	return string(binary.AppendUvarint(nil, uint64(len(message)))) + message
}

func frame(f *trivetpb.WatchFrame) string { return sized(wire(f)) }

// change is a frame with one write to the key "k".
func change(revision uint64) string { return changeTo("v", revision) }

func changeTo(value string, revision uint64) string {
	return frame(&trivetpb.WatchFrame{Type: trivetpb.WatchFrame_CHANGE, Revision: revision, Events: []*trivetpb.WatchEvent{{
		Item: &trivetpb.Item{Key: []byte("k"), Value: []byte(value), CreateRevision: 3, ModRevision: revision, Version: 2},
	}}})
}

func synced(revision uint64) string {
	return frame(&trivetpb.WatchFrame{Type: trivetpb.WatchFrame_SYNCED, Revision: revision})
}

func progress(revision uint64) string {
	return frame(&trivetpb.WatchFrame{Type: trivetpb.WatchFrame_PROGRESS, Revision: revision})
}

// items is a frame with initial items of these keys. The value of each is "v".
func items(revision uint64, keys ...string) string {
	f := &trivetpb.WatchFrame{Type: trivetpb.WatchFrame_ITEMS, Revision: revision}
	for _, k := range keys {
		f.Items = append(f.Items, &trivetpb.Item{Key: []byte(k), Value: []byte("v"), CreateRevision: 1, ModRevision: 1, Version: 1})
	}
	return frame(f)
}

// failure is the frame that ends a watch.
func failure(p *trivetpb.Problem) string {
	return frame(&trivetpb.WatchFrame{Type: trivetpb.WatchFrame_ERROR, Problem: p})
}

var (
	compacted    = failure(&trivetpb.Problem{Code: trivetpb.Code_COMPACTED, CompactRevision: 30, Revision: 40})
	nodeDraining = failure(&trivetpb.Problem{Code: trivetpb.Code_DRAINING})
	// newer is a frame of an unknown type, with an unknown field and invalid items.
	newer = sized("\x08\x63" + "\x7a\x02xy" + "\x22\x04none")
	// malformed is a complete frame that is not valid protobuf.
	malformed = sized("none")
)

package peer

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"io"
	"log/slog"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/memnet"
)

// Golden bytes of the peer protocol (docs/design/compatibility.md).

func fromHex(t *testing.T, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	require.NoError(t, err)
	return b
}

const (
	goldenHello = "0801120263311a026e3222026e31a2010430613162a80105b00107ba0109686f73743a37313731c00101c80106"
	goldenReply = "0a036e6179a00102a80109b2010430633164b80103c00101d2010a0a026e31120430633164d80101"
	// What a version that accepts entries in frames adds to goldenReply, and those frames.
	goldenAppendFrames = "e00101"
	goldenAppend       = "0805100918042003" + "2a0e080a100518052201642a01653007"
	goldenAppendReply  = "08051009180120012a036e6179"
	// The cluster ID and progress fields of level 7.
	goldenProgress  = "090a0166100118022003"
	goldenHelloSeen = "d201" + goldenProgress + "da01" + goldenProgress
	goldenReplySeen = "ea01026331" + "f201" + goldenProgress + "fa01" + goldenProgress
	// What a version with progress notices adds.
	goldenNotices = "800201"
	// What release 0.6 adds.
	goldenIntroductions = "e201" + "11" + "0a016e" + "120166" + "1a016b" + "2004" + "2a0170" + "320173"
	goldenAdmitted      = "880201"
	// What release 0.7 adds.
	goldenHelloStarts = "ea01" + goldenProgress
	goldenReplyStarts = "9202" + goldenProgress + "9a02" + goldenProgress + "a00201"
	// What release 0.8 adds.
	goldenStarting = "a80201"
	// From a version that sent the peers it had met (field 25).
	earlierHello = "0801120263311a026e3222026e31a2010430613162a80105b00107ba0109686f73743a37313731c00101"
	earlierReply = "0a036e6179a00102a80109b2010430633164b80103c00101c80101"
)

func TestHandshakeIsGolden(t *testing.T) {
	progress := &trivetpb.Progress{Incarnation: "f", Start: 1, Term: 2, Index: 3}
	for _, c := range []struct {
		name, golden string
		m            interface {
			proto.Message
			vtMessage
		}
		empty interface {
			proto.Message
			vtMessage
		}
	}{
		{"hello", goldenHello + goldenHelloSeen + goldenIntroductions + goldenHelloStarts, &trivetpb.Hello{
			Protocol: 1, ClusterId: "c1", From: "n2", To: "n1", Incarnation: "0a1b", JoinedAt: 5, ConfigIndex: 7,
			Address: "host:7171", Forming: true, Level: 6, Seen: progress, Terms: []*trivetpb.Progress{progress},
			Introductions: []*trivetpb.Introduction{{Id: "n", Incarnation: "f", Key: "k", ConfigIndex: 4, Signer: []byte("p"), Signature: []byte("s")}},
			Starts:        []*trivetpb.Progress{progress},
		}, &trivetpb.Hello{}},
		{"reply", goldenReply + goldenAppendFrames + goldenReplySeen + goldenNotices + goldenAdmitted + goldenReplyStarts + goldenStarting, &trivetpb.HelloReply{
			Refused: "nay", Code: trivetpb.HelloReply_OTHER_FOLDER, ConfigIndex: 9, Incarnation: "0c1d", JoinedAt: 3, Forming: true,
			Folders: map[string]string{"n1": "0c1d"}, Named: true, AppendFrames: true, ClusterId: "c1", Seen: progress, Progress: progress,
			ProgressNotices: true, Admitted: true, Starts: []*trivetpb.Progress{progress}, Terms: []*trivetpb.Progress{progress}, Successor: true,
			Starting: true,
		}, &trivetpb.HelloReply{}},
		{"append", goldenAppend, &trivetpb.AppendRequest{
			Term: 5, PrevIndex: 9, PrevTerm: 4, CommitIndex: 3,
			Entries: []*trivetpb.AppendEntry{{Index: 10, Term: 5, Type: 5, Data: []byte("d"), Extensions: []byte("e"), AppendedUnixNano: 7}},
		}, &trivetpb.AppendRequest{}},
		{"append reply", goldenAppendReply, &trivetpb.AppendReply{Term: 5, LastIndex: 9, Success: true, NoRetryBackoff: true, Error: "nay"}, &trivetpb.AppendReply{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			b, err := c.m.MarshalVT()
			require.NoError(t, err)
			require.Equal(t, c.golden, hex.EncodeToString(b))
			require.NoError(t, c.empty.UnmarshalVT(fromHex(t, c.golden)))
			require.True(t, proto.Equal(c.m, c.empty))
			fields := c.m.ProtoReflect().Descriptor().Fields()
			for i := range fields.Len() {
				require.True(t, c.m.ProtoReflect().Has(fields.Get(i)), "%s is not in the golden bytes", fields.Get(i).Name())
			}
		})
	}
}

// An earlier version's handshake still decodes, and has no incarnations of other members.
func TestHandshakeOfAnEarlierVersionStillDecodes(t *testing.T) {
	var h trivetpb.Hello
	require.NoError(t, h.UnmarshalVT(fromHex(t, earlierHello)))
	require.Equal(t, "0a1b", h.Incarnation)
	require.True(t, h.Forming)
	require.Zero(t, h.Level)
	var r trivetpb.HelloReply
	require.NoError(t, r.UnmarshalVT(fromHex(t, earlierReply)))
	require.Equal(t, "0c1d", r.Incarnation)
	require.Empty(t, r.Folders)
	require.False(t, r.Named)
}

// greet sends a Hello to member n1 of cluster c1, and returns the response.
func greet(t *testing.T, hello []byte) (*trivetpb.HelloReply, error) {
	t.Helper()
	p := NewPort(nil, "c1", "n1", slog.New(slog.DiscardHandler))
	p.Address = func(to string) (string, error) { return memnet.Addr(to), nil }
	a, c := net.Pipe()
	defer a.Close()
	p.Conns[c] = Conn{}
	handleReply := make(chan error, 1)
	go func() {
		_, _, _, err := p.acceptHandshake(c)
		handleReply <- err
	}()
	b := binary.BigEndian.AppendUint16([]byte{StreamRequests}, uint16(len(hello)))
	_, err := a.Write(append(b, hello...))
	require.NoError(t, err)
	reply := new(trivetpb.HelloReply)
	require.NoError(t, readHello(a, reply))
	return reply, <-handleReply
}

// A later version's unknown fields are accepted. Another protocol is refused, with both protocol numbers.
func TestHandshakeAcceptsUnknownFieldsButNoOtherProtocol(t *testing.T) {
	reply, err := greet(t, fromHex(t, goldenHello))
	require.NoError(t, err)
	require.Empty(t, reply.Refused)
	reply, err = greet(t, append(fromHex(t, goldenHello), 0xfa, 0x06, 3, 'n', 'e', 'w')) // field 111
	require.NoError(t, err)
	require.Empty(t, reply.Refused)
	later := fromHex(t, goldenHello)
	later[1] = 2
	reply, err = greet(t, later)
	require.Error(t, err)
	require.Equal(t, "member n1 speaks peer protocol 1, not 2", reply.Refused)

	// Unknown fields in the response are ignored too.
	var r trivetpb.HelloReply
	require.NoError(t, r.UnmarshalVT(append(fromHex(t, goldenReply), 0xfa, 0x06, 3, 'n', 'e', 'w')))
	require.Equal(t, "nay", r.Refused)
}

// An unknown request gets an empty response, which tells the caller that it is unsupported. The connection
// stays open.
func TestUnknownPeerRequestGetsAnEmptyResponse(t *testing.T) {
	a, c := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		Serve(context.Background(), nil, Caller{ID: "n2"}, c)
	}()
	for id := byte(1); id < 4; id++ {
		_, err := a.Write([]byte{0, 0, 0, 8, 0x08, id, 0xfa, 0x06, 3, 'n', 'e', 'w'})
		require.NoError(t, err)
		b := make([]byte, 6)
		_, err = io.ReadFull(a, b)
		require.NoError(t, err)
		require.Equal(t, []byte{0, 0, 0, 2, 0x08, id}, b)
	}
	a.Close()
	<-done
}

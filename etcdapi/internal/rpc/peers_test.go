package rpc

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"
)

// What a connection must stand that grpc-go's client does not do. Time is virtual.

// peer is a client that sends the frames it is told to.
type peer struct {
	t *testing.T
	net.Conn
	*http2.Framer
	server  *Server
	service *service
	fields  bytes.Buffer
	encoder *hpack.Encoder
}

// withPeer runs a test with a connection that has begun, and stops the server after it.
func withPeer(t *testing.T, test func(p *peer), settings ...http2.Setting) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{entered: make(chan context.Context, 2000)}
		server := newServer(s)
		ours, theirs := net.Pipe()
		server.take(ours)
		p := &peer{t: t, Conn: theirs, Framer: http2.NewFramer(theirs, theirs), server: server, service: s}
		p.encoder = hpack.NewEncoder(&p.fields)
		go func() {
			_, _ = io.WriteString(theirs, http2.ClientPreface)
			_ = p.WriteSettings(settings...)
		}()
		synctest.Wait()
		test(p)
		theirs.Close()
		require.NoError(t, server.Shutdown(context.Background()))
	})
}

func (p *peer) begin(id uint32, path string) { p.beginWith(id, path, [2]string{"grpc-timeout", "5S"}) }

func (p *peer) beginWith(id uint32, path string, more ...[2]string) {
	p.fields.Reset()
	for _, f := range append([][2]string{{":method", "POST"}, {":path", path}, {"content-type", "application/grpc"}}, more...) {
		_ = p.encoder.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]})
	}
	require.NoError(p.t, p.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: p.fields.Bytes(), EndHeaders: true}))
}

func framed(m proto.Message) []byte {
	b, _ := proto.Marshal(m)
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(b))), b...)
}

const compact = "/etcdserverpb.KV/Compact"

// A request that ends twice is executed once.
func TestARequestEndsOnce(t *testing.T) {
	withPeer(t, func(p *peer) {
		go io.Copy(io.Discard, p.Conn)
		p.begin(1, compact)
		for range 3 {
			require.NoError(t, p.WriteData(1, true, framed(&pb.CompactionRequest{})))
		}
		synctest.Wait()
		require.Len(t, p.service.entered, 1)
	})
}

// The end of a call that crosses its answer leaves the other calls alone.
func TestTheEndOfACallCrossesItsAnswer(t *testing.T) {
	withPeer(t, func(p *peer) {
		go io.Copy(io.Discard, p.Conn)
		p.begin(1, compact)
		require.NoError(t, p.WriteData(1, true, framed(&pb.CompactionRequest{})))
		other := <-p.service.entered
		p.begin(3, "/no/such")
		synctest.Wait()
		require.NoError(t, p.WriteHeaders(http2.HeadersFrameParam{StreamID: 3, EndHeaders: true, EndStream: true}))
		synctest.Wait()
		require.NoError(t, other.Err())
	})
}

// Requests that never arrive, and answers that nobody takes, end with the time of their calls.
func TestWhatNobodyWaitsForEnds(t *testing.T) {
	withPeer(t, func(p *peer) {
		go io.Copy(io.Discard, p.Conn)
		for id := uint32(1); id < 100; id += 2 {
			p.begin(id, "/etcdserverpb.KV/Put")
			if id%4 == 1 {
				require.NoError(t, p.WriteData(id, true, framed(&pb.PutRequest{Value: make([]byte, 1000)})))
			} else {
				require.NoError(t, p.WriteData(id, false, make([]byte, 1000)))
			}
		}
		synctest.Wait()
		require.Positive(t, p.server.held.Load())
		time.Sleep(7 * time.Second)
		require.Zero(t, p.server.held.Load())
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		require.NoError(t, p.server.Shutdown(ctx), "no stream is left")
	}, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
}

// Who asks and does not read the answers is cut off before they become many.
func TestAnswersThatAreNotRead(t *testing.T) {
	withPeer(t, func(p *peer) {
		sent := 0
		for id := uint32(1); sent < 1<<30; id += 2 {
			p.fields.Reset()
			for _, f := range [][2]string{{":method", "POST"}, {":path", "/no/such"}, {"content-type", "application/grpc"}} {
				_ = p.encoder.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]})
			}
			if p.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: p.fields.Bytes(), EndHeaders: true, EndStream: true}) != nil {
				break
			}
			sent += p.fields.Len()
		}
		require.Less(t, sent, 4<<20)
	})
}

// A peer that takes what is written is not cut off, however slow it is.
func TestASlowPeer(t *testing.T) {
	withPeer(t, func(p *peer) {
		read := make(chan int)
		go func() {
			n, b := 0, make([]byte, 1000)
			for n < 3<<20 {
				m, err := io.ReadFull(p.Conn, b)
				if n += m; err != nil {
					break
				}
				time.Sleep(100 * time.Millisecond)
			}
			read <- n
		}()
		require.NoError(t, p.WriteWindowUpdate(0, 1<<30))
		p.begin(1, "/etcdserverpb.Watch/Watch")
		request := framed(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: make([]byte, 900_000), StartRevision: 10}}})
		for len(request) > 0 {
			n := min(len(request), 16000)
			require.NoError(t, p.WriteData(1, false, request[:n]))
			request = request[n:]
		}
		require.Greater(t, <-read, 3<<20-1)
	}, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 30})
}

const watch = "/etcdserverpb.Watch/Watch"

var creation = framed(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: make([]byte, 1000), StartRevision: 1}}})

// A stream that ends while its answer is being written does not wait for its caller any more.
func TestAStreamEndsWhileItIsWritten(t *testing.T) {
	withPeer(t, func(p *peer) {
		for range 3 { // its settings, its window, and that it has ours
			_, err := p.ReadFrame()
			require.NoError(t, err)
		}
		p.begin(1, watch)
		require.NoError(t, p.WriteData(1, false, creation))
		synctest.Wait()
		require.NoError(t, p.WriteRSTStream(1, http2.ErrCodeCancel))
		synctest.Wait()
		go io.Copy(io.Discard, p.Conn)
	}, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
}

// What a stream holds is given back once, when it is read or when the stream ends.
func TestWhatStreamsHold(t *testing.T) {
	withPeer(t, func(p *peer) {
		go io.Copy(io.Discard, p.Conn)
		p.begin(1, watch)
		for range 10 { // the service waits with the first answer
			require.NoError(t, p.WriteData(1, false, creation))
		}
		synctest.Wait()
		require.EqualValues(t, 9*len(creation), p.server.held.Load())
		require.NoError(t, p.WriteRSTStream(1, http2.ErrCodeCancel))
		synctest.Wait()
		require.Zero(t, p.server.held.Load())

		p.begin(3, watch)
		require.NoError(t, p.WriteData(3, false, creation[:900]))
		synctest.Wait()
		require.EqualValues(t, 900, p.server.held.Load())
		time.Sleep(arriveTime + 2*lookTime)
		require.Zero(t, p.server.held.Load(), "a message that does not arrive")
	}, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
}

// Connections without calls are given up, those with a stream stay.
func TestIdleConnections(t *testing.T) {
	for _, streams := range []int{0, 1} {
		withPeer(t, func(p *peer) {
			closed := make(chan struct{})
			go func() {
				defer close(closed)
				_, _ = io.Copy(io.Discard, p.Conn)
			}()
			if streams > 0 {
				p.begin(1, watch)
			}
			time.Sleep(10 * idleTime)
			select {
			case <-closed:
				require.Zero(t, streams)
			default:
				require.NotZero(t, streams)
			}
		})
	}
}

// A connection that begins while the server stops does not hold it up.
func TestShutdownAtTheBeginning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := newServer(&service{})
		ours, theirs := net.Pipe()
		server.take(ours)
		go io.Copy(io.Discard, theirs)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		ended := make(chan error, 1)
		go func() { ended <- server.Shutdown(ctx) }()
		synctest.Wait()
		_, _ = io.WriteString(theirs, http2.ClientPreface)
		_ = http2.NewFramer(theirs, theirs).WriteSettings()
		require.NoError(t, <-ended)
	})
}

// An answer that its caller waits for may take longer to read than the server has for making it.
func TestASlowReader(t *testing.T) {
	withPeer(t, func(p *peer) {
		read := make(chan int)
		go func() {
			n, b := 0, make([]byte, 1000)
			for n < 900_000 {
				m, err := io.ReadFull(p.Conn, b)
				if n += m; err != nil {
					break
				}
				time.Sleep(200 * time.Millisecond)
			}
			read <- n
		}()
		require.NoError(t, p.WriteWindowUpdate(0, 1<<30))
		p.beginWith(1, "/etcdserverpb.KV/Put")
		request := framed(&pb.PutRequest{Value: make([]byte, 900_000)})
		for len(request) > 0 {
			n := min(len(request), 16000)
			require.NoError(t, p.WriteData(1, n == len(request), request[:n]))
			request = request[n:]
		}
		require.GreaterOrEqual(t, <-read, 900_000)
	}, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 30})
}

// What a caller says before its request counts as held.
func TestMetadataIsHeld(t *testing.T) {
	withPeer(t, func(p *peer) {
		go io.Copy(io.Discard, p.Conn)
		p.beginWith(1, "/etcdserverpb.KV/Put", [2]string{"token", string(make([]byte, 5000))})
		synctest.Wait()
		require.EqualValues(t, 5000, p.server.held.Load())
		require.NoError(t, p.WriteRSTStream(1, http2.ErrCodeCancel))
		synctest.Wait()
		require.Zero(t, p.server.held.Load())
	})
}

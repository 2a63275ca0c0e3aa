package etcdapi

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"trivet/internal/access"
	"trivet/internal/fair"
	"trivet/internal/testing/pipenet"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// virtualServer is a Server on an in-memory network, in virtual time. The key "large" has 1 MiB.
type virtualServer struct {
	*Server
	member   *fakeMember
	listener *pipenet.Listener
	token    string
	ctx      context.Context // presents the token
	conn     *grpc.ClientConn
	raw      *http.Transport
}

var bothTransports, securedOnly = []bool{false, true}, []bool{true}

func withVirtualServer(t *testing.T, modes []bool, test func(*testing.T, *virtualServer)) {
	for _, secured := range modes {
		t.Run("secured="+strconv.FormatBool(secured), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, newVirtualServer(t, secured)) })
		})
	}
}

func newVirtualServer(t *testing.T, secured bool) *virtualServer {
	data := store.New()
	token, hash := access.Secret([32]byte{1})
	_, err := data.Apply(1, &trivetpb.Entry{Commands: []*trivetpb.Command{
		{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{Settings: &trivetpb.Settings{Level: store.Level}}}},
		{Command: &trivetpb.Command_TokenCreate{TokenCreate: &trivetpb.TokenCreate{Token: &trivetpb.APIToken{Name: "admin", Admin: true, Hash: hash[:]}}}},
		{Command: &trivetpb.Command_Op{Op: putOp(&pb.PutRequest{Key: []byte("large"), Value: make([]byte, 1<<20)})}},
	}})
	require.NoError(t, err)
	v := &virtualServer{listener: pipenet.Listen(), token: token, ctx: metadata.AppendToOutgoingContext(t.Context(), "token", token)}
	v.member = &fakeMember{data: data}
	v.Server, err = New(v.member, Config{RequireToken: secured, MaxHeldBytes: 3 << 20, MaxResponseBytes: 10 << 20, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	go v.Serve(v.listener)
	v.conn, err = grpc.NewClient("passthrough:memory", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return v.listener.DialContext(ctx, "", "") }))
	require.NoError(t, err)
	v.raw = &http.Transport{
		Protocols: new(http.Protocols), HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10},
		DialContext: v.listener.DialContext,
	}
	v.raw.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(func() {
		v.conn.Close()
		_ = v.Shutdown(t.Context()) // already canceled, so this closes all connections
		time.Sleep(time.Minute)
		for i, b := range []*fair.Budget{v.named.calls, v.named.bytes, v.anonymous.calls, v.anonymous.bytes, v.responses, v.watching} {
			require.Zero(t, b.Used(), "budget %d", i)
		}
	})
	return v
}

// post starts a gRPC call with a raw body.
func (v *virtualServer) post(method string, body io.Reader) (*http.Response, error) {
	r, err := http.NewRequestWithContext(v.ctx, "POST", "http://memory"+method, body)
	if err != nil {
		return nil, err
	}
	r.Header = http.Header{"Content-Type": {"application/grpc"}, "Token": {v.token}}
	return v.raw.RoundTrip(r)
}

// stall sends all but the last byte of a large message. The channel receives the call's status code.
func (v *virtualServer) stall(method string) chan string {
	const size = 1_900_000
	body, w := io.Pipe()
	go w.Write(framed(make([]byte, size))[:prefixBytes+size-1])
	code := make(chan string, 1)
	go func() {
		defer w.Close()
		resp, err := v.post(method, body)
		if err != nil {
			code <- err.Error()
			return
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		n, _ := strconv.Atoi(resp.Header.Get("Grpc-Status") + resp.Trailer.Get("Grpc-Status"))
		code <- codes.Code(n).String()
	}()
	time.Sleep(2 * slowRequest)
	return code
}

func framed(message []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
}

func TestMessageAndHeaderSizesAreLimited(t *testing.T) {
	withVirtualServer(t, bothTransports, func(t *testing.T, v *virtualServer) {
		kv := pb.NewKVClient(v.conn)
		for _, encoding := range []string{"identity", "gzip"} {
			got, err := kv.Range(v.ctx, &pb.RangeRequest{Key: []byte("large")}, grpc.UseCompressor(encoding))
			require.NoError(t, err)
			require.Len(t, got.Kvs[0].Value, 1<<20)
			_, err = kv.Range(v.ctx, &pb.RangeRequest{Key: make([]byte, v.cfg.maxMessageBytes())}, grpc.UseCompressor(encoding))
			require.ErrorContains(t, err, "larger than max")
		}
		_, err := kv.Range(metadata.AppendToOutgoingContext(v.ctx, "x", strings.Repeat("x", 2*maxHeaderBytes)), &pb.RangeRequest{Key: []byte("k")})
		require.ErrorContains(t, err, "header list size")
	})
}

func TestIncompleteRequestsAreLimitedInTimeAndMemory(t *testing.T) {
	for method, modes := range map[string][]bool{pb.KV_Put_FullMethodName: bothTransports, pb.Watch_Watch_FullMethodName: securedOnly} {
		withVirtualServer(t, modes, func(t *testing.T, v *virtualServer) {
			first, second := v.stall(method), v.stall(method)
			require.Empty(t, first)
			require.Len(t, second, 1, "there is memory for only one")
			require.Equal(t, map[bool]string{false: "Canceled", true: "ResourceExhausted"}[v.cfg.RequireToken], <-second)
			time.Sleep(receiveTimeout)
			require.Len(t, first, 1)
			require.Equal(t, "Canceled", <-first)
			require.Zero(t, v.named.bytes.Used())
		})
	}
}

func TestUnreadResponseIsDroppedAndSlowReaderIsServed(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		request, err := proto.Marshal(&pb.RangeRequest{Key: []byte("large")})
		require.NoError(t, err)
		for _, pause := range []time.Duration{writeTimeout / 2, 2 * writeTimeout} {
			resp, err := v.post(pb.KV_Range_FullMethodName, bytes.NewReader(framed(request)))
			require.NoError(t, err)
			for err == nil {
				time.Sleep(pause)
				_, err = io.CopyN(io.Discard, resp.Body, 200<<10)
			}
			require.Equal(t, pause < writeTimeout, err == io.EOF, err)
		}
	})
}

func TestSilentClientIsDisconnected(t *testing.T) {
	withVirtualServer(t, bothTransports, func(t *testing.T, v *virtualServer) {
		const emptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
		for _, sent := range []string{"", preface[:8], preface, preface + emptySettings, "GET /"} {
			c, err := v.listener.DialContext(t.Context(), "", "")
			require.NoError(t, err)
			_, err = io.WriteString(c, sent)
			require.NoError(t, err)
			time.Sleep(2 * idleTimeout)
			require.Zero(t, v.conns.Used(), "%q", sent)
		}
	})
}

func TestBlockedStreamAppliesBackpressure(t *testing.T) {
	withVirtualServer(t, bothTransports, func(t *testing.T, v *virtualServer) {
		ctx, cancel := context.WithCancel(v.ctx)
		defer cancel()
		stream, err := pb.NewWatchClient(v.conn).Watch(ctx)
		require.NoError(t, err)
		const watches = 60
		sent := make(chan error, watches)
		go func() {
			for range watches {
				sent <- stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
					Key: []byte("large"), RangeEnd: bytes.Repeat([]byte("z"), 100_000), StartRevision: 2,
				}}})
			}
		}()
		time.Sleep(2 * idleTimeout)
		require.Less(t, len(sent), watches)
		_, err = pb.NewKVClient(v.conn).Range(v.ctx, &pb.RangeRequest{Key: []byte("k")})
		require.NoError(t, err, "other calls on the connection continue")
		for range 2 * watches { // created, and one event
			_, err := stream.Recv()
			require.NoError(t, err)
		}
		cancel()
		time.Sleep(2 * idleTimeout)
		require.Zero(t, v.conns.Used(), "a connection without calls is closed")
	})
}

func TestLongClientDeadlineDoesNotExtendTheServersRequestTimeout(t *testing.T) {
	withVirtualServer(t, bothTransports, func(t *testing.T, v *virtualServer) {
		ctx, cancel := context.WithTimeout(v.ctx, time.Minute)
		defer cancel()
		began := time.Now()
		_, err := pb.NewKVClient(v.conn).Put(ctx, &pb.PutRequest{Key: []byte("k")})
		require.Equal(t, codes.Unavailable, status.Code(err))
		require.Equal(t, 7*time.Second, time.Since(began))
	})
}

// The call has no deadline, so it runs into the default timeout.
func TestShutdownWaitsForCallsInFlight(t *testing.T) {
	withVirtualServer(t, bothTransports, func(t *testing.T, v *virtualServer) {
		result := make(chan error)
		go func() {
			_, err := pb.NewKVClient(v.conn).Put(v.ctx, &pb.PutRequest{Key: []byte("k")})
			result <- err
		}()
		synctest.Wait()
		require.NoError(t, v.Shutdown(t.Context()))
		require.ErrorIs(t, <-result, rpctypes.ErrGRPCTimeout)
	})
}

func TestPanicFailsOnlyItsCall(t *testing.T) {
	withVirtualServer(t, bothTransports, func(t *testing.T, v *virtualServer) {
		v.member.panics.Store(true)
		_, err := pb.NewClusterClient(v.conn).MemberList(v.ctx, &pb.MemberListRequest{})
		require.Equal(t, codes.Internal, status.Code(err))
	})
}

func TestSecuredPortServesHTTPAndGRPCOnTheSameConn(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		resp, err := (&http.Client{Transport: v.raw}).Get("http://memory/version")
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, resp.StatusCode)
		resp, err = v.post(pb.Auth_AuthStatus_FullMethodName, bytes.NewReader(framed(nil)))
		require.NoError(t, err)
		_, err = io.Copy(io.Discard, resp.Body)
		require.NoError(t, err)
		require.Equal(t, "0", resp.Trailer.Get("Grpc-Status"))
		require.EqualValues(t, 1, v.conns.Used())
	})
}

func TestReflectionRequiresAToken(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		for ctx, want := range map[context.Context]error{t.Context(): rpctypes.ErrGRPCUserEmpty, v.ctx: io.EOF} {
			stream, err := reflectionpb.NewServerReflectionClient(v.conn).ServerReflectionInfo(ctx)
			require.NoError(t, err)
			require.NoError(t, stream.CloseSend())
			_, err = stream.Recv()
			require.ErrorIs(t, err, want)
		}
	})
}

func TestConnectionIsDrainedAfterRepeatedAuthenticationFailures(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		watch := v.watch(v.ctx, t, "k", 0)
		require.True(t, next(t, watch).Created)
		for range maxRejections + 1 {
			require.ErrorIs(t, endOf(v.watch(t.Context(), t, "k", 0)), rpctypes.ErrGRPCUserEmpty)
			synctest.Wait()
		}
		require.EqualValues(t, 2, v.conns.Used(), "the client had to reconnect")
		v.put(t, "k")
		require.Len(t, next(t, watch).Events, 1, "calls in progress continue")
	})
}

func TestLimitOnAnonymousCallsDoesNotAffectAuthenticatedCalls(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		call := func(ctx context.Context) codes.Code {
			_, err := pb.NewAuthClient(v.conn).AuthStatus(ctx, &pb.AuthStatusRequest{})
			return status.Code(err)
		}
		v.anonymous.calls.Take("", maxAnonymousCalls-1)
		defer v.anonymous.calls.Release("", maxAnonymousCalls-1)
		v.token = ""
		stalled := v.stall(pb.KV_Put_FullMethodName)
		require.Equal(t, codes.ResourceExhausted, call(t.Context()))
		require.Equal(t, codes.OK, call(v.ctx))
		<-stalled
		require.Equal(t, codes.OK, call(t.Context()))
	})
}

func TestCompressedRequestReservesMemoryForItsDecompressedSize(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		results := make(chan codes.Code, 3)
		for range cap(results) {
			go func() {
				_, err := pb.NewKVClient(v.conn).Put(v.ctx, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1_200_000)}, grpc.UseCompressor("gzip"))
				results <- status.Code(err)
			}()
			synctest.Wait()
		}
		require.Len(t, results, 1, "there is memory for only two")
		require.Equal(t, codes.ResourceExhausted, <-results)
	})
}

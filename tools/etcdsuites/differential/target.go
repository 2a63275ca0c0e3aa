package differential

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	_ "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb" // registers its messages
	_ "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"trivet/etcdsuites/internal/cluster"
)

// callTime is how long a call may take. None waits for anything, so one that does not
// return hangs.
const callTime = 20 * time.Second

// firstServerLease is in steps the id of the first lease whose id the server chose.
const firstServerLease = 1_000_000

// target is one of the two clusters, as a sequence sees it. It is for one goroutine.
type target struct {
	name      string
	endpoints []string
	conns     []*grpc.ClientConn
	tls       *tls.Config // nil for plain text
	http      *http.Client
	// restartable is the cluster whose members a restart step restarts. It is nil for the reference.
	restartable *cluster.Cluster

	// change may change an answer, to see that the comparison notices. It is nil otherwise.
	change func(answer proto.Message)

	// before is the revision before the sequence: what it calls 1 is before + 1.
	before int64
	// now is the newest revision that an answer had.
	now int64
	// granted are all leases of the sequence, chosen those whose ids the server chose.
	granted, chosen []int64
	streams         map[int]*watchStream
}

func newTarget(name string, endpoints []string, config *tls.Config) (*target, error) {
	t := &target{
		name: name, endpoints: endpoints, tls: config, streams: make(map[int]*watchStream),
		conns: make([]*grpc.ClientConn, len(endpoints)),
		http:  &http.Client{Timeout: callTime, Transport: &http.Transport{TLSClientConfig: config}},
	}
	for member := range endpoints {
		if err := t.connect(member); err != nil {
			return nil, err
		}
	}
	return t, nil
}

func (t *target) connect(member int) (err error) {
	transport := insecure.NewCredentials()
	if t.tls != nil {
		transport = credentials.NewTLS(t.tls)
	}
	t.conns[member], err = grpc.NewClient(t.endpoints[member], grpc.WithTransportCredentials(transport),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30), grpc.MaxCallSendMsgSize(1<<30)))
	return err
}

func (t *target) url(member int) string {
	if t.tls != nil {
		return "https://" + t.endpoints[member]
	}
	return "http://" + t.endpoints[member]
}

func (t *target) close() {
	t.closeStreams()
	t.http.CloseIdleConnections()
	for _, c := range t.conns {
		c.Close()
	}
}

// method finds a method by its short name, as in KV/Put. One that etcd does not have can
// be called too, with raw bytes.
func method(name string) (full string, d protoreflect.MethodDescriptor, output protoreflect.MessageType) {
	service, rpc, _ := strings.Cut(name, "/")
	for _, pkg := range []string{"etcdserverpb", "v3lockpb", "v3electionpb"} {
		found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(pkg + "." + service))
		if err != nil {
			continue
		}
		if d = found.(protoreflect.ServiceDescriptor).Methods().ByName(protoreflect.Name(rpc)); d != nil {
			if output, err = protoregistry.GlobalTypes.FindMessageByName(d.Output().FullName()); err != nil {
				panic(err) // it is registered with the service
			}
			return "/" + pkg + "." + name, d, output
		}
	}
	return "/etcdserverpb." + name, nil, nil
}

// rawCodec sends and receives bytes as they are.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(v any) ([]byte, error) { return *v.(*[]byte), nil }

func (rawCodec) Unmarshal(b []byte, v any) error {
	*v.(*[]byte) = bytes.Clone(b)
	return nil
}

func (c call) send(ctx context.Context, t *target) string {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	if c.metadata != nil {
		ctx = metadata.AppendToOutgoingContext(ctx, c.metadata...)
	}
	full, d, output := method(c.method)
	member := t.ready(ctx, c)
	conn := t.conns[member]
	if c.raw != nil {
		var answer []byte
		err := conn.Invoke(ctx, full, &c.raw, &answer, grpc.ForceCodec(rawCodec{}))
		if err != nil {
			return errorText(err)
		}
		if output == nil {
			return fmt.Sprintf("%q", answer)
		}
		m := output.New().Interface()
		if err := proto.Unmarshal(answer, m); err != nil {
			return err.Error()
		}
		return t.message(m)
	}
	var answers []string
	take := func(answer proto.Message) {
		if t.change != nil {
			t.change(answer)
		}
		if r, ok := answer.(interface{ GetHeader() *pb.ResponseHeader }); ok {
			t.now = max(t.now, r.GetHeader().GetRevision())
		}
		if r, ok := answer.(*pb.LeaseGrantResponse); ok {
			t.granted = append(t.granted, r.ID)
			if c.requests[0].(*pb.LeaseGrantRequest).ID == 0 {
				t.chosen = append(t.chosen, r.ID)
			}
		}
		answers = append(answers, t.message(answer))
	}
	if !d.IsStreamingClient() && !d.IsStreamingServer() {
		answer := output.New().Interface()
		if err := conn.Invoke(ctx, full, t.request(c.requests[0]), answer); err != nil {
			return errorText(err)
		}
		take(answer)
		return answers[0]
	}

	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, full)
	if err != nil {
		return errorText(err)
	}
	for _, r := range c.requests {
		if err := stream.SendMsg(t.request(r)); err != nil {
			break // RecvMsg has the reason
		}
	}
	_ = stream.CloseSend() // never fails
	// A server may cut one answer into messages where it likes: together they are compared.
	whole := output.New().Interface()
	for {
		answer := output.New().Interface()
		err := stream.RecvMsg(answer)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return strings.Join(append(answers, errorText(err)), "\n")
		}
		if d.IsStreamingClient() {
			take(answer)
		} else {
			proto.Merge(whole, answer)
		}
	}
	if !d.IsStreamingClient() {
		take(whole)
	}
	return strings.Join(answers, "\n")
}

// ready returns the member that gets a call. What a member answers from its own state,
// without asking the others, depends on how far it is: it gets every write before.
func (t *target) ready(ctx context.Context, c call) int {
	member := c.member
	if member == leader {
		member = t.leader(ctx)
	}
	member %= len(t.conns)
	if c.method == "KV/Compact" {
		t.settle(ctx)
	}
	// A txn counts as serializable if nothing in it is a linearizable read.
	alwaysAsks := []string{"KV/Put", "KV/DeleteRange", "KV/Compact", "Lease/LeaseGrant", "Lease/LeaseRevoke"}
	if c.raw != nil || !slices.Contains(alwaysAsks, c.method) && !linearizable(c.requests[0]) {
		t.catchUp(ctx, member)
	}
	return member
}

// leader is the number of the member that leads, in a call.
const leader = -1

func (t *target) leader(ctx context.Context) int {
	for i, conn := range t.conns {
		s, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
		if err == nil && s.Leader == s.Header.MemberId {
			return i
		}
	}
	return 0 // the call will fail, or not
}

func linearizable(m proto.Message) bool {
	r, ok := m.(*pb.RangeRequest)
	return ok && !r.Serializable
}

// catchUp waits until a member has applied the sequence's writes.
func (t *target) catchUp(ctx context.Context, member int) {
	// An error shows in the call that follows.
	_, _ = pb.NewKVClient(t.conns[member]).Range(ctx, &pb.RangeRequest{Key: []byte{0}, CountOnly: true})
}

// errorText is a gRPC error with its code, its text and its details.
func errorText(err error) string {
	s := status.Convert(err)
	out := fmt.Sprintf("%v: %s", s.Code(), spaces.Replace(s.Message()))
	for _, d := range s.Details() {
		out += fmt.Sprintf(" (%v)", d)
	}
	return out
}

func (p post) send(ctx context.Context, t *target) string {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	member := p.member % len(t.conns)
	t.catchUp(ctx, member)
	if _, ok := p.body.(*pb.CompactionRequest); ok {
		t.settle(ctx)
	}
	body := []byte(p.json)
	if p.body != nil {
		var err error
		if body, err = protojson.Marshal(t.request(p.body)); err != nil {
			return err.Error()
		}
	}
	verb := p.verb
	if verb == "" {
		verb = "POST"
	}
	r, err := http.NewRequestWithContext(ctx, verb, t.url(member)+p.path, bytes.NewReader(body))
	if err != nil {
		return err.Error()
	}
	answer, err := t.http.Do(r)
	if err != nil {
		return strings.ReplaceAll(err.Error(), t.endpoints[member], "HOST")
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return err.Error()
	}
	if r, ok := p.body.(*pb.LeaseGrantRequest); ok && answer.StatusCode == http.StatusOK {
		t.grantedByJSON(r, text)
	}
	return fmt.Sprintf("%d %s %s", answer.StatusCode, answer.Header.Get("Content-Type"), t.json(text))
}

func (t *target) grantedByJSON(r *pb.LeaseGrantRequest, answer []byte) {
	var g pb.LeaseGrantResponse
	if err := protojson.Unmarshal(answer, &g); err != nil {
		return // what is wrong with it shows in the comparison
	}
	t.granted = append(t.granted, g.ID)
	if r.ID == 0 {
		t.chosen = append(t.chosen, g.ID)
	}
}

package etcdapi

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"math"
	"net"
	"net/http"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/test/bufconn"

	"trivet/internal/gate"
	"trivet/raftnode"
	"trivet/store"
)

// Node is what a Server needs of a member. *raftnode.Node implements it.
type Node interface {
	gate.Node
	ID() string
	ClusterID() string
	// Term is the present term of Raft.
	Term() uint64
	Status() raftnode.Status
	Cluster(ctx context.Context) (raftnode.ClusterStatus, error)
	// Ready returns the reasons why the node cannot serve, none if it can.
	Ready(maxLag uint64) []string
	Transfer(ctx context.Context, to string) (leader string, err error)
	// FollowClosely keeps stale reads fresher from now on.
	FollowClosely()
	// WatchPauses is not called. It remains for compatibility.
	WatchPauses(left time.Duration)
}

var _ Node = (*raftnode.Node)(nil)

// Config is how the API is served. The zero value has the defaults.
type Config struct {
	// TLS is for the port; nil for plain connections.
	TLS *tls.Config
	// RequireToken refuses callers without an API token.
	RequireToken bool
	// MaxValueBytes is the longest value, at most store.HardMaxValueBytes. By default only MaxRequestBytes limits it.
	MaxValueBytes int
	// MaxRequestBytes is the largest write. The default is etcd's, 1.5 MiB, or what a value of MaxValueBytes needs. At most 512 KiB more than
	// store.HardMaxValueBytes.
	MaxRequestBytes int
	// MaxAnswerBytes is how many bytes of items one answer may have; the default is 1 GiB.
	MaxAnswerBytes int
	// MaxWatches is the most watches of all callers; the default is 100,000.
	MaxWatches int
	// MaxConns is the most connections; the default is 16,384. Further ones are closed at once.
	MaxConns int
	// Audit gets a line for each call that only an admin may make, as the HTTP API writes it; nil for none.
	Audit *slog.Logger
	// Logger is for what goes wrong; the default is slog.Default.
	Logger *slog.Logger
}

const (
	defaultRequestBytes = 3 << 19
	defaultAnswerBytes  = 1 << 30
	defaultWatches      = 100_000
	defaultConns        = 16_384
	// framingBytes is what a message may have beside its largest write.
	framingBytes = 512 << 10
)

// maxMessageBytes is the maximum size of a received gRPC message.
func (c Config) maxMessageBytes() int { return c.MaxRequestBytes + framingBytes }

func (c Config) withDefaults() Config {
	if c.MaxRequestBytes <= 0 {
		c.MaxRequestBytes = defaultRequestBytes
		if c.MaxValueBytes > 0 {
			c.MaxRequestBytes = max(c.MaxRequestBytes, c.MaxValueBytes+framingBytes)
		}
	}
	c.MaxRequestBytes = min(c.MaxRequestBytes, store.HardMaxValueBytes+framingBytes)
	if c.MaxValueBytes <= 0 {
		c.MaxValueBytes = c.MaxRequestBytes
	}
	c.MaxValueBytes = min(c.MaxValueBytes, store.HardMaxValueBytes)
	if c.MaxAnswerBytes <= 0 {
		c.MaxAnswerBytes = defaultAnswerBytes
	}
	if c.MaxWatches <= 0 {
		c.MaxWatches = defaultWatches
	}
	if c.MaxConns <= 0 {
		c.MaxConns = defaultConns
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	return c
}

// Server serves etcd's API of one node. All methods can be called concurrently.
type Server struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer

	node   Node
	cfg    Config
	gate   *gate.Gate
	limits store.Limits
	// cluster and member are the numbers by which etcd calls them.
	member          uint64
	watching, conns quota
	metrics         *metrics
	audited         *gate.Audit

	// buffered counts the bytes of requests in memory.
	buffered quota

	// external serves clients, and internal the in-process connection. They are separate so that calls
	// in flight can still use internal during a shutdown.
	external, internal *grpc.Server
	methods            map[string]grpc.MethodInfo
	http               *http.Server
	// inside accepts the connections that the gateway, and locks and elections, have to the server itself.
	inside   *bufconn.Listener
	own      *grpc.ClientConn
	client   *clientv3.Client
	stopping chan struct{}
	stopOnce sync.Once
	// closeConns cancels open, which closes all client connections.
	open       context.Context
	closeConns context.CancelFunc
}

// New returns the server of a node, and has that node [raftnode.Node.FollowClosely].
func New(node Node, cfg Config) (*Server, error) {
	cfg = cfg.withDefaults()
	s := &Server{
		node: node, cfg: cfg, gate: gate.New(node, cfg.RequireToken, cfg.Logger),
		// etcd's limit for operations is checked before; this lets through what a request becomes.
		limits:   store.Limits{MaxValueBytes: cfg.MaxValueBytes, MaxTxnOps: store.HardMaxTxnOps},
		member:   idOf(node.ID()),
		watching: quota{limit: int64(cfg.MaxWatches)},
		conns:    quota{limit: int64(cfg.MaxConns)},
		buffered: quota{limit: maxBufferedBytes},
		inside:   bufconn.Listen(1 << 20),
		stopping: make(chan struct{}),
		audited:  gate.NewAudit(cfg.Audit, node.ID()),
	}
	s.metrics = newMetrics(s)
	s.open, s.closeConns = context.WithCancel(context.Background())
	s.external, s.internal = s.newGRPCServer(s.nativeOptions()...), s.newGRPCServer()

	var err error
	s.own, err = grpc.NewClient("passthrough:inside", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return s.inside.DialContext(ctx) }),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.MaxCallSendMsgSize(math.MaxInt32)))
	if err != nil {
		return nil, err
	}
	s.client = addCoordination(s.own, s.external, s.internal)
	reflection.Register(s.external)
	s.methods = methodsOf(s.external)
	gateway, err := s.newGateway(context.Background(), s.own)
	if err != nil {
		return nil, errors.Join(err, s.own.Close())
	}
	s.http = &http.Server{
		Handler:           s.routeGRPC(rejectBrowsers(s.limitBodies(gateway))),
		ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:  slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug),
		Protocols: new(http.Protocols),
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, WriteByteTimeout: writeTimeout, MaxReadFrameSize: 16 << 10,
			MaxReceiveBufferPerStream: streamWindowBytes, MaxReceiveBufferPerConnection: connWindowBytes,
		},
	}
	s.http.Protocols.SetHTTP1(true)
	s.http.Protocols.SetUnencryptedHTTP2(true) // the port has already removed TLS
	// etcd's leader tells of each commit at once, so programs expect a serializable read to see what they wrote elsewhere a moment ago.
	node.FollowClosely()
	return s, nil
}

// Serve serves the listener until Shutdown is called, and closes it. It returns nil after that, otherwise the error that
// stopped it.
func (s *Server) Serve(l net.Listener) error {
	forGRPC, forHTTP := split(s.open, l, s.cfg, &s.conns)
	ended := make(chan error, 3)
	go func() { ended <- s.internal.Serve(s.inside) }()
	go func() { ended <- s.external.Serve(forGRPC) }()
	go func() { ended <- s.http.Serve(forHTTP) }()
	err := <-ended
	select {
	case <-s.stopping:
		return nil
	default:
		l.Close()
		return err
	}
}

// Shutdown ends streams, finishes the requests under way, and cuts off what is left when ctx ends.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stopOnce.Do(func() { close(s.stopping) })
	defer s.closeConns()
	inTime := context.AfterFunc(ctx, func() {
		s.closeConns()
		s.internal.Stop()
	})
	// In this order: GracefulStop aborts the calls that came through net/http.
	err := s.http.Shutdown(ctx)
	s.external.GracefulStop()
	s.internal.GracefulStop()
	if !inTime() {
		err = ctx.Err()
	}
	_ = s.client.Close() // its error says that it is closed
	return errors.Join(err, s.own.Close())
}

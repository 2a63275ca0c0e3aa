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
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/test/bufconn"

	"trivet/internal/gate"
	"trivet/raftnode"
	"trivet/store"
)

// Node is the cluster member that a Server uses. *raftnode.Node implements it.
type Node interface {
	gate.Node
	ID() string
	ClusterID() string
	// Term returns the current Raft term.
	Term() uint64
	Status() raftnode.Status
	Cluster(ctx context.Context) (raftnode.ClusterStatus, error)
	// Ready returns the reasons why the member cannot serve requests, if any.
	Ready(maxLag uint64) []string
	Transfer(ctx context.Context, to string) (leader string, err error)
	// FollowClosely makes a follower learn of commits promptly, which keeps stale reads fresher.
	FollowClosely()
	// WatchPauses is not called. It remains for compatibility.
	WatchPauses(left time.Duration)
}

var _ Node = (*raftnode.Node)(nil)

// Config configures a Server. The zero value selects the defaults.
type Config struct {
	// TLS enables TLS on the port. If it is nil, connections are not encrypted.
	TLS *tls.Config
	// RequireToken rejects clients that do not present an API token.
	RequireToken bool
	// MaxValueBytes is the maximum size of a value, capped at store.HardMaxValueBytes. By default only
	// MaxRequestBytes applies.
	MaxValueBytes int
	// MaxRequestBytes is the maximum size of a write request, capped at store.HardMaxValueBytes plus 512 KiB. The
	// default is 1.5 MiB, as in etcd, or more if MaxValueBytes requires it.
	MaxRequestBytes int
	// MaxAnswerBytes is the maximum size of the items in a Range response. The default is 1 GiB.
	MaxAnswerBytes int
	// MaxWatches is the maximum number of watches across all clients. The default is 100,000.
	MaxWatches int
	// MaxConns is the maximum number of connections; additional ones are closed immediately. The default is 16,384.
	MaxConns int
	// Audit, if not nil, logs each call that requires admin permission, in the same format as the HTTP API.
	Audit *slog.Logger
	// Logger receives warnings and errors. The default is slog.Default().
	Logger *slog.Logger
}

const (
	defaultRequestBytes = 3 << 19
	defaultAnswerBytes  = 1 << 30
	defaultWatches      = 100_000
	defaultConns        = 16_384
	// framingBytes is the allowance for encoding overhead in a message.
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

// Server serves the etcd API for one member. It is safe for concurrent use.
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
	// member is the numeric member ID in response headers.
	member          uint64
	watching, conns quota
	metrics         *metrics
	audited         *gate.Audit
	// unboundCertificates limits the warnings about client certificates without a token.
	unboundCertificates rate.Sometimes

	// buffered counts the bytes of requests in memory, and anonymous the calls without a valid token.
	buffered, anonymous quota

	// external serves clients, and internal the in-process connection. They are separate so that calls
	// in flight can still use internal during a shutdown.
	external, internal *grpc.Server
	http               *http.Server
	// inside accepts the in-process connection used by the JSON gateway and the Lock and Election services.
	inside   *bufconn.Listener
	own      *grpc.ClientConn
	client   *clientv3.Client
	stopping chan struct{}
	stopOnce sync.Once
	// closeConns cancels open, which closes all client connections.
	open context.Context
	*incomparable
}

// incomparable is behind a pointer because Server was released as a comparable type.
type incomparable struct {
	methods    map[string]grpc.MethodInfo
	closeConns context.CancelFunc
}

// New returns a server for the member, and calls [raftnode.Node.FollowClosely] on it.
func New(node Node, cfg Config) (*Server, error) {
	cfg = cfg.withDefaults()
	s := &Server{
		incomparable: new(incomparable),
		node:         node, cfg: cfg, gate: gate.New(node, cfg.RequireToken, cfg.Logger),
		// checkTxn enforces etcd's limit on operations. The translated request may have more.
		limits:    store.Limits{MaxValueBytes: cfg.MaxValueBytes, MaxTxnOps: store.HardMaxTxnOps},
		member:    idOf(node.ID()),
		watching:  quota{limit: int64(cfg.MaxWatches)},
		conns:     quota{limit: int64(cfg.MaxConns)},
		buffered:  quota{limit: maxBufferedBytes},
		anonymous: quota{limit: maxAnonymousCalls},
		inside:    bufconn.Listen(1 << 20),
		stopping:  make(chan struct{}),
		audited:   gate.NewAudit(cfg.Audit, node.ID()),
	}
	s.unboundCertificates.Interval = time.Minute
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
		Protocols: new(http.Protocols), ConnContext: withIdentities,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, WriteByteTimeout: writeTimeout, MaxReadFrameSize: 16 << 10,
			MaxReceiveBufferPerStream: streamWindowBytes, MaxReceiveBufferPerConnection: connWindowBytes,
		},
	}
	s.http.Protocols.SetHTTP1(true)
	s.http.Protocols.SetUnencryptedHTTP2(true) // the port has already removed TLS
	// etcd's leader announces each commit immediately, so clients expect serializable reads to lag very little.
	node.FollowClosely()
	return s, nil
}

// Serve accepts connections on l until Shutdown is called, and then returns nil. Otherwise it returns the error
// that stopped it. It always closes l.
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

// Shutdown ends watch and keep-alive streams and waits for requests in flight. If ctx expires first, it closes
// the remaining connections and returns the context's error.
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
	_ = s.client.Close() // always reports its own cancellation
	return errors.Join(err, s.own.Close())
}

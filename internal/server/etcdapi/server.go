package etcdapi

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"

	"trivet/internal/fair"
	"trivet/internal/server/gate"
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
}

var _ Node = (*raftnode.Node)(nil)

// Config configures a Server. The zero value selects the defaults.
//
// MaxWatches, MaxCalls, MaxConns, MaxHeldBytes and MaxResponseBytes are shared fairly among token names. Once a
// limit is reached, names that hold little of it can together use another quarter.
type Config struct {
	// TLS enables TLS on the port. If it is nil, connections are not encrypted.
	TLS *tls.Config
	// RequireToken requires clients to present an API token, or a client certificate that is bound to one. Some
	// calls, such as health checks and /version, need neither.
	RequireToken bool
	// MaxValueBytes is the maximum size of a value, capped at store.HardMaxValueBytes. By default only
	// MaxRequestBytes applies.
	MaxValueBytes int
	// MaxRequestBytes is the maximum size of a Put or Txn request, capped at store.HardMaxValueBytes plus 512
	// KiB. The default is 1.5 MiB, as in etcd, or more if MaxValueBytes requires it.
	MaxRequestBytes int
	// MaxAnswerBytes is the maximum size of the items in a Range response. The default is 1 GiB.
	MaxAnswerBytes int
	// MaxWatches is the maximum number of watches across all clients. The default is 100,000.
	MaxWatches int
	// MaxConns is the maximum number of connections; additional ones are closed immediately. The default is 16,384.
	MaxConns int
	// Audit, if not nil, logs the Compact and MoveLeader calls, which require admin permission, in the same
	// format as the HTTP API. Otherwise Logger does. Records of refused calls may be rate-limited.
	Audit *slog.Logger
	// AuditPrefixes lists key prefixes, one per line. Writes under them are recorded in Audit or, if that is nil,
	// in Logger. The records have the keys, but not the values.
	AuditPrefixes string
	// Logger receives warnings and errors. The default is slog.Default().
	Logger *slog.Logger
	// MaxCalls is the maximum number of concurrent calls, including streams and lock waiters. The default is 100,000.
	MaxCalls int
	// MaxHeldBytes limits the memory for requests. It is raised if necessary to fit the largest request. The
	// default is 256 MiB. With RequireToken, unauthenticated requests have a separate budget of an eighth of
	// it, which is raised in the same way.
	MaxHeldBytes int
	// MaxResponseBytes limits the memory for unsent responses of more than 32 KiB. Calls wait for it, and responses
	// that exceed it are sent one at a time. The default is 128 MiB.
	MaxResponseBytes int
}

const (
	defaultRequestBytes  = 3 << 19
	defaultRangeBytes    = 1 << 30
	defaultWatches       = 100_000
	defaultConns         = 16_384
	defaultCalls         = 100_000
	defaultHeldBytes     = 256 << 20
	defaultResponseBytes = 128 << 20
	// framingBytes is the allowance for encoding overhead in a message.
	framingBytes = 512 << 10
)

// maxMessageBytes is the maximum size of a received gRPC message.
func (c Config) maxMessageBytes() int { return c.MaxRequestBytes + framingBytes }

// minHeldBytes returns the memory that the largest request takes as JSON, with its headers.
func (c Config) minHeldBytes() int { return c.maxMessageBytes() * 3 / 2 }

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
		c.MaxAnswerBytes = defaultRangeBytes
	}
	if c.MaxWatches <= 0 {
		c.MaxWatches = defaultWatches
	}
	if c.MaxConns <= 0 {
		c.MaxConns = defaultConns
	}
	if c.MaxCalls <= 0 {
		c.MaxCalls = defaultCalls
	}
	if c.MaxHeldBytes <= 0 {
		c.MaxHeldBytes = defaultHeldBytes
	}
	c.MaxHeldBytes = max(c.MaxHeldBytes, c.minHeldBytes())
	if c.MaxResponseBytes <= 0 {
		c.MaxResponseBytes = defaultResponseBytes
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
	member  uint64
	metrics *metrics
	audited *gate.Audit
	// writeAudit is nil without Config.AuditPrefixes.
	writeAudit *gate.WriteAudit
	// unboundCertificates rate-limits the warnings about client certificates that are not bound to a token.
	unboundCertificates rate.Sometimes

	// named is the budget of authenticated calls, and of all calls on an unsecured member. anonymous is that of
	// unauthenticated calls on a secured member.
	named, anonymous           callBudgets
	responses, watching, conns *fair.Budget
	// starved counts the calls that gave up waiting for response memory.
	starved atomic.Uint64
	// caughtUp is set once the store is known to have everything committed before the member started.
	caughtUp atomic.Bool
	// isolated is set while the member has reached no leader for longer than an election takes.
	isolated atomic.Bool

	grpc     *grpc.Server
	http     *http.Server
	stopping chan struct{}
	stopOnce sync.Once
	// open is canceled by closeConns, which closes all client connections.
	open context.Context
	*incomparable
}

// incomparable holds the fields whose types are not comparable. It is embedded as a pointer, because Server was
// released as a comparable type.
type incomparable struct {
	methods    map[string]grpc.MethodInfo
	closeConns context.CancelFunc
	long       longCalls
}

// New returns a server for the member, and calls [raftnode.Node.FollowClosely] on it.
func New(node Node, cfg Config) (*Server, error) {
	cfg = cfg.withDefaults()
	s := &Server{
		incomparable: new(incomparable),
		node:         node, cfg: cfg, gate: gate.New(node, cfg.RequireToken, cfg.Logger),
		// checkTxn enforces etcd's limit on operations. The translated request may have more.
		limits: store.Limits{MaxValueBytes: cfg.MaxValueBytes, MaxTxnOps: store.HardMaxTxnOps, WriteOnce: true},
		member: idOf(node.ID()),
		named:  callBudgets{fair.NewBudget("etcd_calls", int64(cfg.MaxCalls)), fair.NewBudget("etcd_request_bytes", int64(cfg.MaxHeldBytes))},
		anonymous: callBudgets{
			fair.NewBudget("etcd_anonymous_calls", int64(min(cfg.MaxCalls, maxAnonymousCalls))),
			fair.NewBudget("etcd_anonymous_bytes", int64(max(cfg.MaxHeldBytes/8, cfg.minHeldBytes()))),
		},
		responses: fair.NewBudget("etcd_response_bytes", int64(cfg.MaxResponseBytes)),
		watching:  fair.NewBudget("etcd_watches", int64(cfg.MaxWatches)),
		conns:     fair.NewBudget("etcd_connections", int64(cfg.MaxConns)),
		metrics:   newMetrics(),
		stopping:  make(chan struct{}),
		audited:   gate.NewAudit(cfg.Audit, cfg.Logger, node.ID()),
	}
	s.writeAudit = s.audited.ForWrites(node, cfg.AuditPrefixes)
	s.unboundCertificates.Interval = time.Minute
	s.open, s.closeConns = context.WithCancel(context.Background())
	s.long.all = map[*longCall]struct{}{}
	s.grpc = s.newGRPCServer()
	s.methods = methodsOf(s.grpc)
	gateway, err := s.newGateway(context.Background())
	if err != nil {
		return nil, err
	}
	s.http = &http.Server{
		Handler:           s.admitHTTP(rejectBrowsers(gateway)),
		ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:  slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug),
		Protocols: new(http.Protocols),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return withRejectionCount(withIdentities(ctx, c))
		},
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, WriteByteTimeout: writeTimeout, MaxReadFrameSize: 16 << 10,
			MaxReceiveBufferPerStream: streamWindowBytes, MaxReceiveBufferPerConnection: connWindowBytes,
			SendPingTimeout: writeTimeout / 2, PingTimeout: writeTimeout / 2,
		},
	}
	s.http.Protocols.SetHTTP1(true)
	s.http.Protocols.SetUnencryptedHTTP2(true) // the port has already terminated TLS
	// etcd's leader announces each commit immediately, so clients expect serializable reads to lag very little.
	node.FollowClosely()
	return s, nil
}

// Serve accepts connections on l until Shutdown is called, and then returns nil. Otherwise it returns the error
// that stopped it. It always closes l.
func (s *Server) Serve(l net.Listener) error {
	forGRPC, forHTTP := split(s.open, l, s.cfg, s.conns)
	ctx, cancel := context.WithCancel(context.Background())
	var supervisor sync.WaitGroup
	supervisor.Go(func() { s.superviseLongCalls(ctx) })
	defer supervisor.Wait()
	defer cancel()
	ended := make(chan error, 2)
	go func() { ended <- s.grpc.Serve(forGRPC) }()
	go func() { ended <- s.http.Serve(forHTTP) }()
	if err := <-ended; !s.isStopping() {
		l.Close()
		return err
	}
	return nil
}

func (s *Server) isStopping() bool {
	select {
	case <-s.stopping:
		return true
	default:
		return false
	}
}

// Shutdown ends streams and calls that wait for a lock or election, and waits for other requests in flight. If
// ctx expires first, it closes the remaining connections and returns the context's error.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stopOnce.Do(func() { close(s.stopping) })
	for _, c := range s.long.list() {
		c.end(rpctypes.ErrGRPCStopped)
	}
	defer s.closeConns()
	inTime := context.AfterFunc(ctx, s.closeConns)
	// Shut down net/http first, because GracefulStop aborts the calls that came through it.
	err := s.http.Shutdown(ctx)
	s.grpc.GracefulStop()
	if !inTime() {
		return ctx.Err()
	}
	return err
}

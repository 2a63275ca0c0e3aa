package systems

import (
	"context"
	"fmt"
	"time"
)

// A System can start clusters.
type System interface {
	// Version fails if the system is not installed.
	Version(ctx context.Context) (string, error)
	// Start returns once every server is ready. After an error, none is running.
	Start(ctx context.Context, env Env) (Cluster, error)
}

// Env describes where a cluster runs.
type Env struct {
	// Dir is an empty directory for data and logs.
	Dir string
	// Secure enables TLS and authentication. Only Trivet and PostgreSQL support it.
	Secure bool
	// RoundTrip, if not zero, puts each server in its own zone, this far from the others.
	RoundTrip time.Duration
}

// A Cluster is the running servers of a system. It is not safe for concurrent use.
type Cluster interface {
	// Endpoints returns the URLs for clients.
	Endpoints() []string
	// AddressesFrom returns the addresses at which a client in a zone reaches the servers.
	AddressesFrom(zone int) []string
	// PIDs returns the processes of all servers.
	PIDs() []int
	// PIDsByServer returns the same processes, grouped by server.
	PIDsByServer() [][]int
	// PeerPorts returns the local ports at one end of the connections between servers.
	PeerPorts() []int
	// Load creates the keys numbered from 0, with random values.
	Load(ctx context.Context, keys, valueBytes int) error
	Open(ctx context.Context, o Options) (Client, error)
	// Close kills the servers.
	Close()
}

// A RaftCluster replaces a failed leader by itself.
type RaftCluster interface {
	Cluster
	Leader(ctx context.Context) (int, error)
	// Kill sends SIGKILL to a member and waits for it to exit.
	Kill(member int) error
	// Restart starts a killed member and waits until it is ready.
	Restart(ctx context.Context, member int) error
}

// Members is the size of a replicated cluster, and the number of zones.
const Members = 3

// Options configures a Client.
type Options struct {
	// Instance numbers the clients of a pool, which are assigned to zones and members in turn.
	Instance int
	// Connections limits the connection pool of pgx, and that of net/http for each member.
	Connections int
	// NetHTTP calls Trivet through net/http instead of its Go client.
	NetHTTP bool
	// NoFastPath makes Trivet's Go client send its batches through net/http.
	NoFastPath bool
	// Bounded allows gets through Trivet's Go client to be 100 ms stale.
	Bounded bool
	// AnyMember makes etcd's client write through any member, so that it survives a failover.
	AnyMember bool
}

// A Client is one service instance's client. It is safe for concurrent use.
type Client interface {
	Put(ctx context.Context, key string, value []byte) error
	// Get fails if the key does not exist.
	Get(ctx context.Context, key string) ([]byte, error)
	Close()
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

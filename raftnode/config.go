package raftnode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/datadir"
	"trivet/raftnode/internal/diskguard"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
	"trivet/store"
)

// Config configures a member. Zero values select the documented defaults.
type Config struct {
	// ID is the member's permanent name: 1 to 64 letters, digits, dots, dashes or underscores. Its
	// addresses may change.
	ID string
	// DataDir is the member's data directory. Open creates it with mode 0700 if necessary, and locks it
	// against other processes.
	DataDir string

	// PeerAddr is the address that the peer port listens on.
	// Default 127.0.0.1:7171.
	PeerAddr string
	// AdvertisePeer is the peer address that other members connect to. It defaults to the listen address or, if
	// that is a wildcard, to the member's address in the cluster configuration.
	AdvertisePeer string
	// PeerListener, if set, is used instead of listening on PeerAddr. The
	// Node owns it and closes it.
	PeerListener net.Listener
	// Dial connects to another member's peer port. Default: TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// PeerTLS, if set, enables TLS between members. It can be enabled one member at a time in a running
	// cluster. Once all members use TLS, it is required permanently.
	PeerTLS *PeerTLS
	// Sign, if set, signs API certificate requests from other members (see Node.Certify). member is the
	// authenticated requester, and Sign decides which names it may have. Requests and certificates are
	// DER-encoded. Sign must be safe for concurrent use.
	Sign func(member string, request []byte) (certificate []byte, err error)
	// AdvertiseAPI is the URL of the member's HTTP API, as advertised to the cluster.
	AdvertiseAPI string
	// AdvertiseEtcd is the advertised URL of the member's etcd API; empty if it serves none.
	AdvertiseEtcd string

	// InitialCluster lists the initial members of a new cluster, including this one. It must be the
	// same on each, and is ignored once DataDir is initialized.
	InitialCluster []Peer
	// ClusterToken distinguishes clusters with the same InitialCluster.
	ClusterToken string
	// FindClusters, if set, is called before an initial member bootstraps. It returns the IDs of the clusters
	// that are running where this member would otherwise join, each with the address that responded. If it
	// finds one that is not the result of this bootstrap, the member stops with ErrFoundCluster. With
	// FindClusters set, a sole initial member also waits in Open for twice Timing.Heartbeat, in case such a
	// cluster calls it.
	FindClusters func(context.Context) map[string]string
	// Join adds this member to a running cluster, as an alternative to InitialCluster. It must block
	// until the member is added or that fails. Open calls it if DataDir is not initialized, and may
	// call it again after a crash; Node.AddMember is idempotent for the same incarnation.
	Join func(JoinRequest) (Joined, error)
	// Replica makes a joining member a non-voter until it is promoted. Otherwise it becomes a voter
	// automatically once it has caught up.
	Replica bool

	// HoldLevel, if not 0, keeps the cluster's feature level from rising above it automatically, so that
	// an upgrade can be rolled back. Node.FinalizeUpgrade overrides it. It never lowers the level. A
	// value below store.MinLevel counts as that level.
	HoldLevel uint64

	// Timing sets the Raft timeouts. Default TimingLAN.
	Timing Timing
	// LogStore is "wal" (raft-wal) or "boltdb". It defaults to the data directory's existing store, or
	// "wal" for a new directory.
	LogStore string
	// DisableDirectIO writes the log through the page cache, with fdatasync, even where io_uring
	// and O_DIRECT are available. The file format is the same.
	DisableDirectIO bool
	// SnapshotBytes is the amount of log applied between snapshots. Default 256 MiB, or less with Sizing. Each member
	// subtracts up to a quarter at random, to stagger snapshots. Unless the value is below the default,
	// the threshold rises to the size of the latest snapshot, and under heavy writes to
	// store.Stats.Bytes.
	SnapshotBytes int64
	// QueueBytes limits the size of queued and in-flight commands; beyond it, Propose returns
	// OVERLOADED. Default 64 MiB.
	QueueBytes int64
	// DiskTimeout is the maximum duration of a log write, including fsync. The member stops if it is
	// exceeded while a quorum of other voters can write, and otherwise keeps waiting. Default 5 s.
	DiskTimeout time.Duration

	// History is how long old revisions are retained. Default 5 minutes. As with HistoryRevisions and
	// Quota, the leader's setting applies cluster-wide.
	History time.Duration
	// HistoryRevisions is how many old revisions are kept. Default 100,000.
	HistoryRevisions uint64
	// Quota is the maximum size of live data in bytes; 0 means no fixed limit. Sizing may impose a lower one.
	Quota uint64
	// Sizing, if set, keeps the cluster within the voters' memory and disk space.
	Sizing *Sizing

	// Restoring, if set, is called with the file size before Open loads a snapshot, so that the process
	// can prepare for the allocation. The returned function is called when loading ends, successfully
	// or not.
	Restoring func(fileBytes int64) (done func())

	// Version is the program version reported to other members.
	Version string
	// Logger receives the member's and raft's log messages. Default slog.Default().
	Logger *slog.Logger

	// Hooks for tests in virtual time. storage replaces DataDir, and clockSkew offsets the wall clock.
	// onApplied receives each applied index and state hash, onLeading each term whose term-start entry this
	// leader has applied, and onEntry each entry before it is applied, which it may modify.
	storage   *datadir.Storage
	onApplied func(index, hash uint64)
	onLeading func(term uint64)
	clockSkew func() time.Duration
	onEntry   func(index uint64, entry *trivetpb.Entry)
	// onResults receives each applied entry and its results, which it must not retain.
	onResults func(*raft.Log, []*trivetpb.Result)
	// changeLoad lets tests adjust the options with which the store loads a large state.
	changeLoad func(*Node, *store.LoadOptions)
	// inFlight limits the log entries or forwarded batches in flight; see groupcommit.MaxInFlight.
	inFlight int
	// space, if it is set, replaces the free space and size of the data directory's file system.
	space func() (free, size uint64)
	// knownLevel, if not 0, simulates a version that supports this feature level.
	knownLevel uint64
	// firstLevel, if not 0, replaces store.MinLevel in term-start entries. A higher level saves the entry that
	// would raise it, and a lower one simulates a leader of the previous release.
	firstLevel uint64
}

// JoinRequest identifies a member that asks to join.
type JoinRequest struct {
	ID, Peer    string
	Incarnation string // identifies its data directory
	// Key is the hex SHA-256 hash of the public key to pin (see NewMember.Key); empty if the member has
	// no certificate yet.
	Key string
}

// Joined is the response to a JoinRequest.
type Joined struct {
	Cluster string
	// Index is the log index of a configuration that includes the new member.
	Index uint64
	// Members lists all members and their addresses.
	Members []Peer
	// Keys maps member IDs to pinned public keys (MemberChange.Keys). Without it, the new member accepts any
	// certificate signed by the CA until it has caught up.
	Keys map[string]string
	// RecoveredFrom is Node.RecoveredFrom of the responding member.
	RecoveredFrom []string
	// PeerTLS is the certificate obtained by joining, used if Config.PeerTLS is nil. Later starts must
	// pass it in Config.PeerTLS.
	PeerTLS *PeerTLS
}

// Peer is the ID and peer address of a member.
type Peer struct {
	ID, Addr string
}

// Timing holds the Raft timeouts.
type Timing struct {
	// Heartbeat is how long a follower waits for the leader before starting an election. Leaders send
	// heartbeats ten times as often.
	Heartbeat time.Duration
	// Election is how long a candidate waits for votes before it retries.
	Election time.Duration
	// Lease is how long a leader may go without contact with a quorum before it steps down. It must not
	// exceed Heartbeat, and should equal it: correctness does not depend on the lease, and a shorter
	// one causes needless elections on slow networks.
	Lease time.Duration
	// RPC is the timeout of requests between members, after which the connection is closed.
	RPC time.Duration
}

// Preset timings for members within one data center, and across data centers.
var (
	TimingLAN = Timing{
		Heartbeat: 250 * time.Millisecond,
		Election:  250 * time.Millisecond,
		Lease:     250 * time.Millisecond,
		RPC:       2 * time.Second,
	}
	TimingWAN = Timing{
		Heartbeat: 1500 * time.Millisecond,
		Election:  1500 * time.Millisecond,
		Lease:     1500 * time.Millisecond,
		RPC:       10 * time.Second,
	}
)

// DefaultSnapshotBytes is the default of Config.SnapshotBytes. With a smaller value, snapshots are
// never deferred.
const DefaultSnapshotBytes = diskguard.DefaultLogBytes

// Values of Config.LogStore.
const (
	LogStoreWAL    = datadir.LogStoreWAL
	LogStoreBoltDB = datadir.LogStoreBoltDB
)

// ParseInitialCluster parses a list such as "n1=127.0.0.1:7171,n2=127.0.0.1:7172". It ignores
// surrounding spaces and a trailing comma.
func ParseInitialCluster(s string) ([]Peer, error) {
	var peers []Peer
	for part := range strings.SplitSeq(s, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		id, addr, ok := strings.Cut(part, "=")
		id, addr = strings.TrimSpace(id), strings.TrimSpace(addr)
		if !ok {
			return nil, fmt.Errorf("initial cluster: %q is not ID=HOST:PORT", part)
		}
		peers = append(peers, Peer{ID: id, Addr: addr})
	}
	return peers, checkPeers(peers)
}

// addresses maps the peers' IDs to their addresses.
func addresses(peers []Peer) map[string]string {
	m := make(map[string]string, len(peers))
	for _, p := range peers {
		m[p.ID] = p.Addr
	}
	return m
}

func checkPeers(peers []Peer) error {
	ids, addrs := map[string]bool{}, map[string]bool{}
	for _, p := range peers {
		if !peer.ValidID(p.ID) {
			return fmt.Errorf("initial cluster: %q is not a valid member ID (1 to 64 of a-z, A-Z, 0-9, '.', '-', '_')", p.ID)
		}
		if !raftconf.IsAddress(p.Addr) {
			return fmt.Errorf("initial cluster: %q of member %s is not HOST:PORT", p.Addr, p.ID)
		}
		if ids[p.ID] {
			return fmt.Errorf("initial cluster: member %s is listed twice", p.ID)
		}
		if addrs[p.Addr] {
			return fmt.Errorf("initial cluster: address %s is listed twice", p.Addr)
		}
		ids[p.ID], addrs[p.Addr] = true, true
	}
	return nil
}

// withDefaults fills in the defaults and validates the result.
func (c Config) withDefaults() (Config, error) {
	if !peer.ValidID(c.ID) {
		return c, fmt.Errorf("%q is not a valid member ID (1 to 64 of a-z, A-Z, 0-9, '.', '-', '_')", c.ID)
	}
	if c.DataDir == "" && c.storage == nil {
		return c, errors.New("a data directory is required")
	}
	if c.PeerAddr == "" {
		c.PeerAddr = "127.0.0.1:7171"
	}
	if c.Dial == nil {
		var d net.Dialer
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return d.DialContext(ctx, "tcp", address)
		}
	}
	if c.Timing == (Timing{}) {
		c.Timing = TimingLAN
	}
	if c.inFlight == 0 {
		c.inFlight = groupcommit.MaxInFlight
		if c.Timing.Heartbeat >= time.Second {
			c.inFlight = groupcommit.MaxInFlightFar
		}
	}
	switch t := c.Timing; {
	case t.Heartbeat < 10*time.Millisecond, t.Election < t.Heartbeat, t.Lease < 5*time.Millisecond,
		t.Lease > t.Heartbeat, t.RPC < t.Heartbeat:
		return c, fmt.Errorf("timing %+v: need 10ms <= heartbeat <= election, 5ms <= lease <= heartbeat <= rpc", t)
	}
	switch c.LogStore {
	case "", LogStoreWAL, LogStoreBoltDB:
	default:
		return c, fmt.Errorf("log store %q is neither %q nor %q", c.LogStore, LogStoreWAL, LogStoreBoltDB)
	}
	for _, d := range []struct {
		name string
		v    *int64
		def  int64
	}{
		{"snapshot bytes", &c.SnapshotBytes, DefaultSnapshotBytes},
		{"queue bytes", &c.QueueBytes, 64 << 20},
		{"disk timeout", (*int64)(&c.DiskTimeout), int64(5 * time.Second)},
		{"history", (*int64)(&c.History), int64(5 * time.Minute)},
	} {
		if *d.v < 0 {
			return c, fmt.Errorf("%s is negative", d.name)
		}
		if *d.v == 0 {
			*d.v = d.def
		}
	}
	if c.HistoryRevisions == 0 {
		c.HistoryRevisions = 100_000
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if err := checkPeers(c.InitialCluster); err != nil {
		return c, err
	}
	if err := c.PeerTLS.check(c.ID); err != nil {
		return c, err
	}
	if c.Join != nil && len(c.InitialCluster) > 0 {
		return c, errors.New("a member can either join a cluster or bootstrap one, not both")
	}
	return c, nil
}

// settings returns the part of the configuration that a leader replicates in its term-start entry.
func (c Config) settings() *trivetpb.Settings {
	return &trivetpb.Settings{
		HistoryMs:        uint64(c.History.Milliseconds()),
		HistoryRevisions: c.HistoryRevisions,
		QuotaBytes:       c.Quota,
	}
}

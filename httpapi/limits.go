package httpapi

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"trivet/store"
	"trivet/trivetpb"
)

// Limits that the API itself fixes. They are not settings, so that a request means the same on
// every node.
const (
	// maxKeyBytes is the longest key. A bound of a range may have one byte more.
	maxKeyBytes = store.MaxKeyBytes
	// maxBatchOps is the largest number of operations in one batch.
	maxBatchOps = 4096
	// maxTxnOps is the largest number of operations in each branch of a txn, and of its
	// comparisons.
	maxTxnOps = store.DefaultMaxTxnOps
	// maxElements is the largest number of operations, comparisons and guards in one document,
	// including those inside txns. A limit on the body alone is not enough, because an operation of
	// a few bytes takes more than a hundred in memory.
	maxElements = 1 << 16

	defaultLimit = store.DefaultRangeItems
	maxLimit     = store.MaxRangeItems

	defaultTimeout = 5 * time.Second
	maxTimeout     = 60 * time.Second

	// maxNumber is the largest number in JSON, except for counters: some languages cannot represent
	// larger integers exactly.
	maxNumber = 1<<53 - 1

	// HardMaxRestoreBytes is the largest allowed Config.MaxRestoreBytes. A snapshot that is being
	// restored is in the memory of every member.
	HardMaxRestoreBytes = store.MaxUploadBytes

	// pageBytes limits the keys and values on one page of a range, before they are encoded. A page
	// always has at least one item, if there is one.
	pageBytes = 4 << 20
	// answerBytes limits what all reads of one batch return together. A read beyond it fails as
	// too_large, and the others succeed.
	answerBytes = 64 << 20
	// maxStreams is the largest number of concurrent requests on one HTTP/2 connection. It keeps
	// one caller from occupying the connection's goroutine. A caller that needs more can open
	// another connection.
	maxStreams = 4096
	// spillBytes is how much of an answer is collected before it is sent. A shorter answer has a
	// Content-Length, a longer one is sent in chunks.
	spillBytes = 64 << 10
	// rangesBytes replaces spillBytes for batches that read ranges in parts, which the Go client
	// sends for many of its callers at once. Each write wakes the reader. With this size, sixteen
	// parts of about a hundred items go out in one write.
	rangesBytes = 512 << 10
)

// Config is the configuration of a Server. The zero value is ready to use.
type Config struct {
	// MaxValueBytes is the largest value. Default 1 MiB, at most store.HardMaxValueBytes.
	MaxValueBytes int
	// MaxDocumentBytes is the largest body of a txn or batch. Default 16 MiB.
	MaxDocumentBytes int
	// MaxHeldBytes limits the memory for the bodies of all requests together. Requests beyond it
	// are refused as overloaded. Default 256 MiB, at least MaxDocumentBytes and MaxValueBytes.
	// A body counts with its length, though one of up to 256 KiB may have a buffer twice as large.
	MaxHeldBytes int64
	// MaxRestoreBytes is the largest snapshot that can be restored. Default 4 GiB, which is also
	// the maximum.
	MaxRestoreBytes int64
	// MaxHeaderBytes is the largest size of the request line and the headers together. It must
	// leave room for two keys of maximal length in the query. Default 64 KiB, at least 32 KiB.
	MaxHeaderBytes int
	// MaxRequests is the largest number of requests under way, without health checks. Requests
	// beyond it are refused as overloaded. Default 8,192.
	MaxRequests int
	// MaxWatchers is the largest number of open watches. They do not count as requests under way.
	// Watches beyond it are refused as overloaded. Default 16,384.
	MaxWatchers int
	// MaxConns is the largest number of connections that are served. Over HTTP/1.1 each watch needs
	// its own. An eighth more are accepted only to be told that the node is overloaded; further
	// ones wait in the kernel's queue. Default 32,768.
	MaxConns int
	// MaxLockWaits is the largest number of requests that wait for a lock, or for an instance to
	// drain. They do not count as requests under way. Requests beyond it that would have to wait
	// are refused as overloaded. Default 4,096.
	MaxLockWaits int
	// AllowedHosts are the names under which web browsers may reach the node, besides its addresses
	// and localhost; without ports, separated by commas. Browsers that use any other name are
	// refused, because a foreign web site can make its own name resolve to this node. Default none.
	AllowedHosts string
	// TLS makes the server speak HTTPS. It needs certificates; what speaks for speed is set here.
	// Default: plain HTTP.
	TLS *tls.Config
	// Certificate is what TLS shows, for the metric of its end. Default: there is no such metric.
	Certificate CertificateSource
	// Authority signs the certificates of members that join. Default: none join that way.
	Authority Authority
	// RequireToken refuses callers that show no valid API token, except for health checks. Without
	// it, such callers may do everything. In both cases, a caller that shows a token may do only what
	// the token allows.
	RequireToken bool
	// Audit gets a line for each call that only an admin may make, also if it was refused: who, from
	// where, what and with which status. Default: none is written.
	Audit *slog.Logger
	// HeaderTimeout is the longest time for a request's headers to arrive. Default 10 s.
	HeaderTimeout time.Duration
	// BodyTimeout is the longest time for a request's body to arrive. Default 30 s.
	BodyTimeout time.Duration
	// WriteTimeout is the longest time for the caller to accept an answer, or each further chunk of
	// a long one. Default 30 s.
	WriteTimeout time.Duration
	// IdleTimeout is how long a connection may wait for its next request. Default 2 minutes.
	IdleTimeout time.Duration
	// StreamTimeout is the longest time for one streamed range, which keeps an old state of the
	// store in memory. It also applies to the initial items of a watch, but not to the watch
	// itself. Default 10 minutes.
	StreamTimeout time.Duration
	// ProgressInterval is the time between two progress frames of a watch. Default 9 s, because the
	// API promises one every 10 s and a frame needs time to arrive.
	ProgressInterval time.Duration
	// DisableFastPath makes net/http parse and serve every request. By default, common HTTP/1.1
	// requests for keys bypass net/http, which saves CPU time. The responses are the same.
	DisableFastPath bool
	// SlowRequest makes requests that take at least that long be logged, without their keys. Those that wait for something are
	// left out: watches, locks, drains. Default 0: none is logged.
	SlowRequest time.Duration
	// Spans gets each request whose caller records a trace (the header traceparent), after its answer. Default: nobody gets them.
	Spans SpanSink
	// Logger gets what callers are not told: panics and failures of the node. Default
	// slog.Default().
	Logger *slog.Logger
}

// withDefaults replaces zero values by their defaults, and returns an error for invalid values.
func (c Config) withDefaults() (Config, error) {
	for _, f := range []struct {
		name  string
		value *int
		def   int
		least int
	}{
		{"MaxValueBytes", &c.MaxValueBytes, 1 << 20, 1},
		{"MaxDocumentBytes", &c.MaxDocumentBytes, 16 << 20, 1},
		{"MaxHeaderBytes", &c.MaxHeaderBytes, 64 << 10, 32 << 10},
		{"MaxRequests", &c.MaxRequests, 8192, 1},
		{"MaxWatchers", &c.MaxWatchers, 16384, 1},
		{"MaxConns", &c.MaxConns, 32768, 1},
		{"MaxLockWaits", &c.MaxLockWaits, 4096, 1},
	} {
		if *f.value == 0 {
			*f.value = f.def
		}
		if *f.value < f.least {
			return c, fmt.Errorf("httpapi: %s is %d, the least is %d", f.name, *f.value, f.least)
		}
	}
	for _, f := range []struct {
		name  string
		value *time.Duration
		def   time.Duration
	}{
		{"HeaderTimeout", &c.HeaderTimeout, 10 * time.Second},
		{"BodyTimeout", &c.BodyTimeout, 30 * time.Second},
		{"WriteTimeout", &c.WriteTimeout, 30 * time.Second},
		{"IdleTimeout", &c.IdleTimeout, 2 * time.Minute},
		{"StreamTimeout", &c.StreamTimeout, 10 * time.Minute},
		{"ProgressInterval", &c.ProgressInterval, 9 * time.Second},
	} {
		if *f.value == 0 {
			*f.value = f.def
		}
		if *f.value < 0 {
			return c, fmt.Errorf("httpapi: %s is negative", f.name)
		}
	}
	if c.MaxValueBytes > store.HardMaxValueBytes {
		return c, fmt.Errorf("httpapi: MaxValueBytes is %d, the most is %d", c.MaxValueBytes, store.HardMaxValueBytes)
	}
	if c.MaxHeldBytes == 0 {
		c.MaxHeldBytes = max(256<<20, int64(c.MaxDocumentBytes), int64(c.MaxValueBytes))
	}
	if c.MaxHeldBytes < max(int64(c.MaxDocumentBytes), int64(c.MaxValueBytes)) {
		return c, fmt.Errorf("httpapi: MaxHeldBytes is %d, less than one body may have", c.MaxHeldBytes)
	}
	if c.MaxRestoreBytes == 0 {
		c.MaxRestoreBytes = HardMaxRestoreBytes
	}
	if c.MaxRestoreBytes < 1 || c.MaxRestoreBytes > HardMaxRestoreBytes {
		return c, fmt.Errorf("httpapi: MaxRestoreBytes is %d, it may be 1 to %d", c.MaxRestoreBytes, int64(HardMaxRestoreBytes))
	}
	if c.TLS != nil {
		c.TLS = c.TLS.Clone()
		c.TLS.MinVersion = max(c.TLS.MinVersion, tls.VersionTLS12)
		c.TLS.NextProtos = []string{"h2", "http/1.1"}
		// An answer goes out in one write, so there is nothing that smaller records would bring earlier.
		c.TLS.DynamicRecordSizingDisabled = true
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	return c, nil
}

// storeLimits returns the limits for store.Check.
func (c Config) storeLimits() store.Limits {
	return store.Limits{MaxValueBytes: c.MaxValueBytes, MaxTxnOps: maxTxnOps}
}

// quota limits the use of a resource. It never makes a request wait: if the resource is used up,
// the request is refused at once, because a queue here would only hide that another one is full.
type quota struct {
	used  atomic.Int64
	limit int64
}

// take reserves n, or reserves nothing and returns false if less than n is left.
func (g *quota) take(n int64) bool {
	if g.used.Add(n) > g.limit {
		g.used.Add(-n)
		return false
	}
	return true
}

func (g *quota) release(n int64) { g.used.Add(-n) }

// overloaded returns the problem for a request that is refused because a quota is used up, and
// counts it.
func (c *call) overloaded(what refusal, detail string) *trivetpb.Problem {
	c.srv.metrics.http.refused.WithLabelValues(string(what)).Inc()
	return &trivetpb.Problem{Code: trivetpb.Code_OVERLOADED, Detail: detail}
}

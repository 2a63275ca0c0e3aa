package httpapi

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"time"

	"trivet/httpapi/internal/request"
	"trivet/store"
)

// Fixed limits of the API. They are not configurable, so that all members treat a request alike.
const (

	// HardMaxRestoreBytes is the default and the largest allowed value of Config.MaxRestoreBytes.
	HardMaxRestoreBytes = 1 << 40

	// maxBatchReadBytes limits what all reads of one batch return together. Once it is reached, each further
	// read fails as too_large.
	maxBatchReadBytes = 64 << 20
	// maxStreams is the largest number of concurrent requests on one HTTP/2 connection. It keeps
	// one caller from occupying the connection's goroutine. A caller that needs more can open
	// another connection.
	maxStreams = 4096
	// streamWindowBytes is the HTTP/2 receive window of a stream.
	streamWindowBytes = 1 << 20
)

// Config is the configuration of a Server. The zero value is ready to use.
//
// Limits that requests share, such as MaxRequests, have a reserve of another quarter for token names that use
// little of the resource.
type Config struct {
	// MaxValueBytes is the largest value. Default 1 MiB, at most store.HardMaxValueBytes.
	MaxValueBytes int
	// MaxDocumentBytes is the largest body of a txn or batch. Default 16 MiB.
	MaxDocumentBytes int
	// MaxHeldBytes limits the memory for the bodies of all requests together. Requests beyond it
	// are refused as overloaded. Default 256 MiB, at least MaxDocumentBytes and MaxValueBytes.
	// A body counts with its length, though one of up to 256 KiB may have a buffer twice as large.
	MaxHeldBytes int64
	// MaxResponseBytes limits the buffers of responses that clients have yet to read, and separately the
	// results from which they are encoded, if larger than 32 KiB. A request waits for this memory until its
	// timeout. Default MaxHeldBytes, but at least 16 MiB.
	MaxResponseBytes int64
	// MaxRestoreBytes is the size of the largest snapshot that can be restored. Default and maximum
	// HardMaxRestoreBytes. The members' memory and disks also limit a restore.
	MaxRestoreBytes int64
	// MaxHeaderBytes is the largest size of the request line and the headers together. It must
	// leave room for two keys of maximal length in the query. Default 64 KiB, at least 32 KiB.
	MaxHeaderBytes int
	// MaxRequests limits the requests in flight. Further requests are rejected as overloaded. Routes that are
	// always served, such as health checks, status and metrics, do not count. Default 8,192.
	MaxRequests int
	// MaxWatchers limits open watches and long polls of a key, which do not count toward MaxRequests. Further
	// ones are rejected as overloaded. Default 16,384.
	MaxWatchers int
	// MaxConns limits the connections served; over HTTP/1.1, each watch needs its own. Beyond the limit, an
	// eighth more are accepted, but serve only token names with few connections. Further connections wait in
	// the kernel's backlog. Default 32,768.
	MaxConns int
	// MaxLockWaits limits the requests waiting for a lock or a drain, which do not count toward MaxRequests.
	// Further requests that ask to wait are rejected as overloaded, even if the lock is free. Default 4,096.
	MaxLockWaits int
	// AllowedHosts is a comma-separated list of host names, without ports, that browsers may use in
	// addition to IP addresses and localhost. Other names are rejected to prevent DNS rebinding.
	AllowedHosts string
	// TLS, if set, enables HTTPS. It must provide certificates; the server adds its own performance
	// settings.
	TLS *tls.Config
	// Certificate, if set, provides the served certificate for the expiry metric.
	Certificate CertificateSource
	// Authority, if set, signs the certificates of joining members.
	Authority Authority
	// RequireToken rejects requests without a valid API token, except OPTIONS requests and those for health
	// checks, the web UI's files, the CA certificate and the OpenAPI document. If it is false, requests without
	// a token are unrestricted. A request with a token is always limited to that token's permissions.
	RequireToken bool
	// TokenCache, if set, authenticates requests for /readyz, /metrics, /v1/status, /v1/cluster and
	// /v1/activity until the member has caught up.
	TokenCache TokenCache
	// Audit, if set, receives records of administrative requests: the caller, address, operation, status and
	// object. Records of rejections without a valid token are rate-limited, and cross-origin rejections have
	// none. If Audit is nil, Logger receives the records of writes, rate-limited if they changed nothing.
	Audit *slog.Logger
	// AuditPrefixes lists key prefixes, one per line. Writes under them are recorded in Audit or, if that is nil,
	// in Logger. The records have the keys, but not the values.
	AuditPrefixes string
	// HeaderTimeout is the longest time for a request's headers to arrive. Default 10 s.
	HeaderTimeout time.Duration
	// BodyTimeout is the longest time for a request's body to arrive. Default 30 s.
	BodyTimeout time.Duration
	// WriteTimeout limits the time to write a response, or each chunk of a long one. Default 30 s.
	WriteTimeout time.Duration
	// IdleTimeout is how long a connection may wait for its next request. Default 2 minutes.
	IdleTimeout time.Duration
	// StreamTimeout is the longest time for one streamed range, which keeps an old state of the
	// store in memory. It also applies to the initial items of a watch, but not to the watch
	// itself. Default 10 minutes.
	StreamTimeout time.Duration
	// ProgressInterval is the time between two progress frames of a watch. Default 3 s, and 9 s in
	// protobuf, because the API promises one every 10 s and a frame needs time to arrive.
	ProgressInterval time.Duration
	// DisableFastPath makes net/http parse and serve every request. By default, common HTTP/1.1 requests, such
	// as those for keys, bypass net/http, which saves CPU time. The responses are the same.
	DisableFastPath bool
	// SlowRequest, if not 0, logs requests that take at least this long, without their keys. The log lines are
	// rate-limited. Requests whose duration the client chooses are excluded: watches, long polls, lock
	// acquisitions, drains, receives, and transfers of snapshots or the log.
	SlowRequest time.Duration
	// Spans, if set, receives a span for each completed request with a sampled traceparent header.
	Spans SpanSink
	// Logger receives errors, such as panics, and warnings, such as slow requests. Default slog.Default().
	Logger *slog.Logger
	// LogDrops, if set, provides the metrics of dropped log output.
	LogDrops LogDrops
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
			return c, fmt.Errorf("httpapi: %s is %d; the minimum is %d", f.name, *f.value, f.least)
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
		return c, fmt.Errorf("httpapi: MaxValueBytes is %d; the maximum is %d", c.MaxValueBytes, store.HardMaxValueBytes)
	}
	if c.MaxHeldBytes == 0 {
		c.MaxHeldBytes = max(256<<20, int64(c.MaxDocumentBytes), int64(c.MaxValueBytes))
	}
	if c.MaxHeldBytes < max(int64(c.MaxDocumentBytes), int64(c.MaxValueBytes)) {
		return c, fmt.Errorf("httpapi: MaxHeldBytes is %d, less than the maximum body size", c.MaxHeldBytes)
	}
	if c.MaxResponseBytes == 0 {
		c.MaxResponseBytes = max(c.MaxHeldBytes, 16<<20)
	}
	if c.MaxResponseBytes < 0 {
		return c, fmt.Errorf("httpapi: MaxResponseBytes is %d; the minimum is 1", c.MaxResponseBytes)
	}
	if c.MaxRestoreBytes == 0 {
		c.MaxRestoreBytes = HardMaxRestoreBytes
	}
	if c.MaxRestoreBytes < 1 || c.MaxRestoreBytes > HardMaxRestoreBytes {
		return c, fmt.Errorf("httpapi: MaxRestoreBytes is %d; it must be 1 to %d", c.MaxRestoreBytes, int64(HardMaxRestoreBytes))
	}
	if c.TLS != nil {
		c.TLS = c.TLS.Clone()
		c.TLS.MinVersion = max(c.TLS.MinVersion, tls.VersionTLS12)
		c.TLS.NextProtos = []string{"h2", "http/1.1"}
		// Responses are sent in one write, so small initial records would not reduce latency.
		c.TLS.DynamicRecordSizingDisabled = true
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	return c, nil
}

// storeLimits returns the limits for store.Check.
func (c Config) storeLimits() store.Limits {
	return store.Limits{MaxValueBytes: c.MaxValueBytes, MaxTxnOps: request.MaxTxnOps}
}

package serve

import (
	"context"
	"io"
	"log/slog"
	"os"

	"google.golang.org/grpc/grpclog"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/logqueue"
)

// openLog creates the main log. Its lines, other than audit records, are buffered until f.held is released, at
// the latest when the member has opened its data directory.
func (f *process) openLog(stderr *logqueue.Queue) {
	level, format := f.logLevel.Value, f.logFormat.Value
	stderr.SetNotice(cli.DropNotice(format, "node", f.id))
	f.stderr, f.held = stderr, &heldWriter{out: stderr}
	f.log = slog.New(mainHandler{
		Handler: cli.NewLogger(f.held, level, format).Handler(),
		audit:   newAuditLogger(stderr.Audit(), level, format).Handler(),
	})
	if level == "debug" {
		f.held.release() // when debugging, a failed start should print its whole log
	}
}

// queueGRPCLog sends gRPC's error messages through the stderr queue, unless the environment configures gRPC's
// log or the queue does not write to os.Stderr. It must be called before any use of gRPC.
func queueGRPCLog(stderr *logqueue.Queue) {
	if logqueue.Unwrap(stderr) == io.Writer(os.Stderr) && os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL")+os.Getenv("GRPC_GO_LOG_FORMATTER") == "" {
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, stderr))
	}
}

// mainHandler separates the audit records in the main log from its other lines.
type mainHandler struct {
	slog.Handler
	audit slog.Handler
}

func (h mainHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == auditMessage || r.Message == writeMessage || r.Message == divertedMessage {
		return h.audit.Handle(ctx, r)
	}
	return h.Handler.Handle(ctx, r)
}

// Flush is called by gate.WriteAudit after a request's last record.
func (h mainHandler) Flush() {
	if audit, ok := h.audit.(batchHandler); ok {
		audit.Flush()
	}
}

func (h mainHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return mainHandler{h.Handler.WithAttrs(attrs), h.audit.WithAttrs(attrs)}
}

func (h mainHandler) WithGroup(name string) slog.Handler {
	return mainHandler{h.Handler.WithGroup(name), h.audit.WithGroup(name)}
}

package serve

import (
	"context"
	"io"
	"log/slog"
	"sync"

	"trivet/cmd/trivet/internal/cli"
)

// newAuditLogger returns a logger that writes records to out in batches. A request thus waits for at most two
// writes, however many records it has and however many other requests are waiting, and its records do not
// overflow the queue of a healthy output. Writes to out must not fail.
func newAuditLogger(out io.Writer, level, format string) *slog.Logger {
	batcher := &auditBatcher{out: out, open: new(auditBatch)}
	return slog.New(batchHandler{cli.NewLogger(batcher, level, format).Handler(), batcher})
}

// batchHandler flushes after each record other than those of writes, which gate.WriteAudit flushes once per request.
type batchHandler struct {
	slog.Handler
	*auditBatcher
}

func (h batchHandler) Handle(ctx context.Context, r slog.Record) error {
	err := h.Handler.Handle(ctx, r)
	if r.Message != writeMessage {
		h.Flush()
	}
	return err
}

func (h batchHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return batchHandler{h.Handler.WithAttrs(attrs), h.auditBatcher}
}

func (h batchHandler) WithGroup(name string) slog.Handler {
	return batchHandler{h.Handler.WithGroup(name), h.auditBatcher}
}

// auditBatcher collects records until they are flushed. It holds only those of requests in progress, because
// each request flushes before it responds. It is safe for concurrent use.
type auditBatcher struct {
	out     io.Writer
	writing sync.Mutex // held while a batch is written

	mu   sync.Mutex // guards open and its records
	open *auditBatch
}

type auditBatch struct {
	records []byte
	written sync.Once
}

func (b *auditBatcher) Write(record []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open.records = append(b.open.records, record...)
	return len(record), nil
}

// Flush returns once all earlier records have been passed to the output.
func (b *auditBatcher) Flush() {
	b.mu.Lock()
	batch := b.open
	b.mu.Unlock()
	batch.written.Do(func() {
		b.writing.Lock() // the batch stays open until the previous one is written
		defer b.writing.Unlock()
		b.mu.Lock()
		b.open = new(auditBatch)
		b.mu.Unlock()
		if len(batch.records) > 0 {
			_, _ = b.out.Write(batch.records) // never fails
		}
	})
}

package cli

import (
	"io"
	"log/slog"

	"trivet/cmd/trivet/internal/logqueue"
)

// NewLogger returns a logger with a level and format that the flags have validated. If w is a *logqueue.Queue,
// its notices about dropped lines use the same format.
func NewLogger(w io.Writer, level, format string) *slog.Logger {
	if q, ok := w.(*logqueue.Queue); ok {
		q.SetNotice(DropNotice(format))
	}
	options := &slog.HandlerOptions{}
	switch level {
	case "debug":
		options.Level = slog.LevelDebug
	case "warn":
		options.Level = slog.LevelWarn
	case "error":
		options.Level = slog.LevelError
	}
	if format == "json" {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}

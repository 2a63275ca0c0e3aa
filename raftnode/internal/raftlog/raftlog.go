package raftlog

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"trivet/raftnode/internal/raftconf"
	"trivet/raftnode/internal/transport"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// logger implements hclog.Logger.
type logger struct {
	to *slog.Logger
	// quiet demotes all messages to debug. It is set during shutdown, when raft reports every closed
	// connection.
	quiet *atomic.Bool
	// lastLogged rate-limits warnings. One unreachable member would otherwise cause ten lines a second.
	lastLogged *sync.Map // maps a message and its subject to the time.Time of its last warning
	name       string
	args       []any
}

// New returns a logger that writes to the given one. While quiet is set, all messages have the debug level.
func New(to *slog.Logger, quiet *atomic.Bool) hclog.Logger {
	return &logger{to: to.With("part", "raft"), quiet: quiet, lastLogged: new(sync.Map)}
}

func (l *logger) level(level hclog.Level) slog.Level {
	if l.quiet.Load() {
		return slog.LevelDebug
	}
	switch level {
	case hclog.Error:
		return slog.LevelWarn
	case hclog.Warn:
		return slog.LevelInfo
	case hclog.Info:
		return slog.LevelDebug
	default:
		return slog.LevelDebug - 4
	}
}

func (l *logger) Log(level hclog.Level, msg string, args ...any) {
	to := l.level(level)
	switch {
	case to != slog.LevelWarn:
	case l.isRepeat(msg, args):
		to = slog.LevelDebug
	case isMissingEntry(msg, args), len(args) > 0 && args[len(args)-1] == any(transport.ErrSnapshotNotNeeded):
		to = slog.LevelInfo
	}
	if !l.to.Enabled(context.Background(), to) {
		return
	}
	for i, a := range args {
		args[i] = simplifyLogArg(a)
		if f, ok := a.(hclog.Format); ok { // hclog.Fmt: a format and its arguments
			for j := range f {
				f[j] = simplifyLogArg(f[j])
			}
			args[i] = fmt.Sprintf(f[0].(string), f[1:]...)
		}
		if name, ok := a.(string); ok && i%2 == 0 && isReservedKey(name) {
			args[i] = "raft_" + name
		}
	}
	l.to.Log(context.Background(), to, msg, args...)
}

// isMissingEntry recognizes raft's message about an entry that is not in the log. It is routine when a follower
// needs a snapshot. It must stay visible, though: if raft panics over a gap, no other line names the entry.
func isMissingEntry(msg string, args []any) bool {
	return msg == "failed to get log" && len(args) > 0 && args[len(args)-1] == any(raft.ErrLogNotFound)
}

// simplifyLogArg strips incarnations and keys from the addresses in a log argument.
func simplifyLogArg(a any) any {
	switch a := a.(type) {
	case raft.ServerAddress:
		peer, _, _ := raftconf.SplitAddress(a)
		return peer
	case raft.Server:
		return fmt.Sprintf("%s at %s (%s)", a.ID, raftconf.PeerOf(a), a.Suffrage)
	case []raft.Server:
		var texts []string
		for _, s := range a {
			texts = append(texts, simplifyLogArg(s).(string))
		}
		return texts
	}
	return a
}

// isReservedKey reports whether log records already have an attribute with this name. Duplicate keys are
// ambiguous in JSON.
func isReservedKey(name string) bool {
	switch name {
	case slog.TimeKey, slog.LevelKey, slog.MessageKey, "node", "part":
		return true
	}
	return false
}

// warnEvery is the minimum interval between equal warnings about the same subject.
const warnEvery = 5 * time.Second

// isRepeat reports whether the same warning was logged within warnEvery. Its subject is the value of its first
// attribute, usually a peer or an index.
func (l *logger) isRepeat(msg string, args []any) bool {
	if len(args) > 1 {
		msg = fmt.Sprint(msg, args[1])
	}
	now := time.Now()
	if last, ok := l.lastLogged.Load(msg); ok && now.Sub(last.(time.Time)) < warnEvery {
		return true
	}
	for old, last := range l.lastLogged.Range {
		if now.Sub(last.(time.Time)) >= warnEvery {
			l.lastLogged.Delete(old)
		}
	}
	l.lastLogged.Store(msg, now)
	return false
}

func (l *logger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }
func (l *logger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }
func (l *logger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *logger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *logger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *logger) enabled(level hclog.Level) bool {
	return l.to.Enabled(context.Background(), l.level(level))
}

func (l *logger) IsTrace() bool { return l.enabled(hclog.Trace) }
func (l *logger) IsDebug() bool { return l.enabled(hclog.Debug) }
func (l *logger) IsInfo() bool  { return l.enabled(hclog.Info) }
func (l *logger) IsWarn() bool  { return l.enabled(hclog.Warn) }
func (l *logger) IsError() bool { return l.enabled(hclog.Error) }

func (l *logger) ImpliedArgs() []any { return l.args }

func (l *logger) With(args ...any) hclog.Logger {
	return &logger{to: l.to.With(args...), quiet: l.quiet, lastLogged: l.lastLogged, name: l.name, args: append(l.args[:len(l.args):len(l.args)], args...)}
}

func (l *logger) Name() string { return l.name }

func (l *logger) Named(name string) hclog.Logger {
	if l.name != "" {
		name = l.name + "." + name
	}
	return l.ResetNamed(name)
}

func (l *logger) ResetNamed(name string) hclog.Logger {
	return &logger{to: l.to, quiet: l.quiet, lastLogged: l.lastLogged, name: name, args: l.args}
}

// SetLevel does nothing, because the slog.Logger determines the level.
func (l *logger) SetLevel(hclog.Level) {}

func (l *logger) GetLevel() hclog.Level {
	for _, level := range []hclog.Level{hclog.Trace, hclog.Debug, hclog.Info, hclog.Warn, hclog.Error} {
		if l.enabled(level) {
			return level
		}
	}
	return hclog.Off
}

func (l *logger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return slog.NewLogLogger(l.to.Handler(), slog.LevelInfo)
}

func (l *logger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer {
	return l.StandardLogger(nil).Writer()
}

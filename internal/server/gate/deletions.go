package gate

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"time"

	"trivet/internal/access"
	"trivet/internal/prefix"
	"trivet/internal/trivetpb"
)

// Deletions of key ranges are logged, so that an operator knows which revision of a backup to restore. Applications
// also delete ranges routinely, and must neither flood the log nor hide a mistake. So each order of magnitude of the
// number of keys has its own allowance, of which one top-level prefix can use only a part.
const (
	deletionWindow = time.Minute
	// deletionsPerSize limits the log lines per window for each order of magnitude, and deletionsPerPrefix
	// those of one top-level prefix among them.
	deletionsPerSize   = 12
	deletionsPerPrefix = 3
)

// deletionLog rate-limits the log lines about deleted ranges. Its zero value is ready, and it is safe for
// concurrent use.
type deletionLog struct {
	mu sync.Mutex
	// bySize is indexed by the number of digits in the count of keys, capped at 6. Unknown outcomes have the
	// index 0.
	bySize [7]struct {
		began   time.Time
		logged  []string // the top-level prefix of each line since began
		omitted uint64   // deletions that were not logged since the last line
	}
}

// admit reports whether to log a deletion and, if so, how many deletions of the same order of magnitude were
// omitted since the last one logged. keys is the number of deleted keys, or 0 if the outcome is unknown.
func (l *deletionLog) admit(start []byte, keys uint64) (ok bool, omitted uint64) {
	digits := 0
	if keys > 0 {
		digits = min(len(strconv.FormatUint(keys, 10)), len(l.bySize)-1)
	}
	top, _, _ := bytes.Cut(bytes.TrimLeft(start, "/"), []byte("/"))
	l.mu.Lock()
	defer l.mu.Unlock()
	size := &l.bySize[digits]
	if now := time.Now(); now.Sub(size.began) >= deletionWindow {
		size.began, size.logged = now, nil
	}
	same := 0
	for _, logged := range size.logged {
		if logged == string(top) {
			same++
		}
	}
	if same >= deletionsPerPrefix || len(size.logged) >= deletionsPerSize {
		size.omitted++
		return false, 0
	}
	omitted, size.omitted, size.logged = size.omitted, 0, append(size.logged, string(top))
	return true, omitted
}

// deletesRange reports whether an operation, which may be nil, can delete a range.
func deletesRange(op *trivetpb.Op) bool {
	if txn := op.GetTxn(); txn != nil {
		return slices.ContainsFunc(txn.Then, deletesRange) || slices.ContainsFunc(txn.Else, deletesRange)
	}
	return op.GetDelete().GetRange() != nil
}

// logDeletions logs the ranges in which the commands deleted keys, or may have. That includes replayed results,
// because the first attempt may have ended without a result. before is a revision that precedes the commands.
func (g *Gate) logDeletions(commands []*trivetpb.Command, results []*trivetpb.Result, before uint64) {
	for i, c := range commands {
		if results[i].GetProblem().GetUnknown() {
			g.logPossibleDeletions(c, c.GetOp(), before)
			continue
		}
		var visit func(*trivetpb.Op, *trivetpb.Result)
		visit = func(op *trivetpb.Op, r *trivetpb.Result) {
			if keys := r.GetDelete().GetDeleted(); keys > 0 && op.GetDelete().GetRange() != nil {
				revision := results[i].Revision
				g.logRange("deleted a range of keys", c, op.GetDelete().Range, keys,
					slog.Uint64("keys", keys), slog.Uint64("revision", revision), slog.Uint64("restore_to", revision-1))
			}
			branch := op.GetTxn().GetElse()
			if r.GetTxn().GetSucceeded() {
				branch = op.GetTxn().GetThen()
			}
			for j, inner := range r.GetTxn().GetResults() {
				if j < len(branch) {
					visit(branch[j], inner)
				}
			}
		}
		visit(c.GetOp(), results[i])
	}
}

// logPossibleDeletions logs the ranges of an operation whose outcome is unknown.
func (g *Gate) logPossibleDeletions(c *trivetpb.Command, op *trivetpb.Op, before uint64) {
	if r := op.GetDelete().GetRange(); r != nil {
		g.logRange("may have deleted a range of keys", c, r, 0, slog.Uint64("restore_to", before))
	}
	for _, inner := range slices.Concat(op.GetTxn().GetThen(), op.GetTxn().GetElse()) {
		g.logPossibleDeletions(c, inner, before)
	}
}

func (g *Gate) logRange(message string, c *trivetpb.Command, r *trivetpb.KeyRange, keys uint64, outcome ...slog.Attr) {
	ok, omitted := g.deletions.admit(r.Start, keys)
	if !ok {
		return
	}
	attrs := append(redactAll(describeRange(r), 0), outcome...)
	if c.Token != 0 {
		attrs = append(attrs, slog.String("token", access.FormatID(c.Token)))
	}
	if omitted > 0 {
		attrs = append(attrs, slog.Uint64("omitted", omitted))
	}
	g.log.LogAttrs(context.Background(), slog.LevelInfo, message, attrs...)
}

// describeRange returns the range's prefix if it is one, and otherwise its bounds.
func describeRange(r *trivetpb.KeyRange) []slog.Attr {
	if bytes.Equal(r.End, prefix.End(string(r.Start))) {
		return []slog.Attr{slog.String("prefix", string(r.Start))}
	}
	return []slog.Attr{slog.String("start", string(r.Start)), slog.String("end", string(r.End))}
}

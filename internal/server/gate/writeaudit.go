package gate

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"strings"

	"trivet/internal/access"
	"trivet/internal/queuekey"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// WriteAudit records one API's writes to the keys under some prefixes. It derives the records from the commands
// and their results on the member that serves them, so nothing is replicated. It is safe for concurrent use.
type WriteAudit struct {
	log      *slog.Logger
	node     Node
	prefixes []*trivetpb.KeyRange
}

// ForWrites returns a WriteAudit that shares a's log. prefixes has one prefix per line. ForWrites returns nil if
// there is none.
func (a *Audit) ForWrites(node Node, prefixes string) *WriteAudit {
	w := &WriteAudit{log: a.log, node: node}
	for p := range strings.SplitSeq(prefixes, "\n") {
		if p != "" {
			w.prefixes = append(w.prefixes, store.PrefixRange([]byte(p)))
		}
	}
	if len(w.prefixes) == 0 {
		return nil
	}
	return w
}

// Record logs the writes that were applied, or may have been, given what Gate.CheckLevelAndCommit returned.
// caller is nil if the request has no token. If the log's handler has a Flush method, Record calls it after the
// last record, so that the handler need not wait for its output after each one.
func (w *WriteAudit) Record(ctx context.Context, remote string, caller *access.Token, commands []*trivetpb.Command, results []*trivetpb.Result, p *trivetpb.Problem) {
	a := auditedCommand{WriteAudit: w, remote: remote, caller: caller}
	for i, c := range commands {
		result := &trivetpb.Result{Problem: p}
		if p == nil {
			result = results[i]
		}
		a.result = result
		switch {
		case result.Problem != nil && !result.Problem.Unknown: // certainly not applied
		case c.GetLeaseRevoke() != nil:
			a.revocation(ctx, c.GetLeaseRevoke().Lease)
		default:
			a.op(c.GetOp(), result)
		}
	}
	if h, ok := w.log.Handler().(interface{ Flush() }); ok && a.logged {
		h.Flush()
	}
}

func (w *WriteAudit) covers(key []byte) bool {
	return slices.ContainsFunc(w.prefixes, func(p *trivetpb.KeyRange) bool { return bytes.HasPrefix(key, p.Start) })
}

func (w *WriteAudit) overlaps(r *trivetpb.KeyRange) bool {
	before := func(key, end []byte) bool { return len(end) == 0 || bytes.Compare(key, end) < 0 }
	return before(r.Start, r.End) &&
		slices.ContainsFunc(w.prefixes, func(p *trivetpb.KeyRange) bool { return before(r.Start, p.End) && before(p.Start, r.End) })
}

// auditedCommand is a command that was applied, or whose outcome is unknown.
type auditedCommand struct {
	*WriteAudit
	remote string
	caller *access.Token
	result *trivetpb.Result
	logged bool // the request has a record
}

func (a *auditedCommand) unknown() bool { return a.result.Problem != nil }

// op records an operation, which may be nil, given its own result. If the outcome is unknown, it records all that
// the operation could have written, in both branches of a transaction.
func (a *auditedCommand) op(op *trivetpb.Op, r *trivetpb.Result) {
	switch op := op.GetOp().(type) {
	case *trivetpb.Op_Put:
		a.key("put", op.Put.Key)
	case *trivetpb.Op_Patch:
		a.key("patch", op.Patch.Key)
	case *trivetpb.Op_Add:
		a.key("add", op.Add.Key)
	case *trivetpb.Op_Touch:
		if op.Touch.TtlMs != 0 { // a plain touch only renews the TTL
			a.key("touch", op.Touch.Key)
		}
	case *trivetpb.Op_Delete:
		a.deletion(op.Delete, r.GetDelete().GetDeleted())
	case *trivetpb.Op_Enqueue:
		if op.Enqueue.Replace {
			a.deletionByKey(op.Enqueue.Queue, op.Enqueue.Unique, r.GetJob())
		}
		if !r.GetJob().GetMerged() {
			a.job("enqueue", op.Enqueue.Queue, r.GetJob().GetId())
		}
	case *trivetpb.Op_Job:
		if len(op.Job.Unique) > 0 {
			a.deletionByKey(op.Job.Queue, op.Job.Unique, r.GetJob())
		} else if op.Job.Action != trivetpb.JobOp_EXTEND {
			a.job(strings.ToLower(op.Job.Action.String()), op.Job.Queue, op.Job.Id)
		}
	case *trivetpb.Op_Txn:
		a.txn(op.Txn, r.GetTxn())
	}
}

func (a *auditedCommand) txn(txn *trivetpb.TxnOp, r *trivetpb.TxnResult) {
	if a.unknown() {
		for _, op := range slices.Concat(txn.Then, txn.Else) {
			a.op(op, nil)
		}
		return
	}
	branch := txn.Else
	if r.GetSucceeded() {
		branch = txn.Then
	}
	// The lengths differ only if a caller has reused the identity of another write.
	for i := range min(len(branch), len(r.GetResults())) {
		a.op(branch[i], r.Results[i])
	}
}

func (a *auditedCommand) deletion(op *trivetpb.DeleteOp, deleted uint64) {
	switch {
	case deleted == 0 && !a.unknown():
	case op.Range == nil:
		a.key("delete", op.Key)
	case a.overlaps(op.Range):
		attrs := describeRange(op.Range)
		if !a.unknown() {
			attrs = append(attrs, slog.Uint64("keys", deleted))
		}
		a.write("delete", attrs...)
	}
}

// job records a request about a job or, with an empty id, about its queue.
func (a *auditedCommand) job(op string, queue, id []byte) {
	a.inQueue(op, queue, slog.String("job", string(id)))
}

// deletionByKey records the deletion of the jobs with a unique key, unless there were none.
func (a *auditedCommand) deletionByKey(queue, unique []byte, r *trivetpb.JobResult) {
	if r.GetDeleted() || r.GetRunning() || a.unknown() {
		a.inQueue("delete", queue, slog.String("unique", string(unique)))
	}
}

func (a *auditedCommand) inQueue(op string, queue []byte, job slog.Attr) {
	if a.overlaps(store.PrefixRange([]byte(queuekey.QueuePrefix(string(queue))))) {
		a.write(op, slog.String("queue", string(queue)), job)
	}
}

// revocation records the keys that were deleted with a lease. Neither the command nor its result names them, so
// they come from the history. If they are not known, the record has only the lease, which may have had no audited key.
func (a *auditedCommand) revocation(ctx context.Context, id uint64) {
	if !a.unknown() && a.result.GetLease().GetDeleted() == 0 {
		return
	}
	events := a.events(ctx)
	if len(events) == 0 {
		a.write("revoke", slog.Uint64("lease", id))
	}
	for _, e := range events {
		if a.covers([]byte(e.Key)) {
			a.write("revoke", slog.Uint64("lease", id), slog.String("key", e.Key))
		}
	}
}

// events returns the changes of the command's revision, or nil if they are not available.
func (a *auditedCommand) events(ctx context.Context) []store.Event {
	if a.unknown() {
		return nil
	}
	// A follower can have the result before it has applied the command.
	if _, err := a.node.AwaitRead(ctx, raftnode.ReadOptions{Consistency: raftnode.Stale, MinRevision: a.result.Revision}); err != nil {
		return nil
	}
	watcher, err := a.node.Store().Watch(nil, a.result.Revision)
	if err != nil {
		return nil
	}
	defer watcher.Close()
	frame, err := watcher.Next()
	if err != nil || frame == nil || frame.Revision != a.result.Revision {
		return nil
	}
	return slices.Clone(frame.Events)
}

func (a *auditedCommand) key(op string, key []byte) {
	if a.covers(key) {
		a.write(op, slog.String("key", string(key)))
	}
}

// write logs one record. target must not include a value.
func (a *auditedCommand) write(op string, target ...slog.Attr) {
	attrs := append(make([]slog.Attr, 0, 10), slog.String("remote", a.remote))
	if a.caller != nil {
		attrs = append(attrs, slog.String("token", access.FormatID(a.caller.Id)), slog.String("name", redact(a.caller.Name)))
	}
	attrs = append(append(attrs, slog.String("op", op)), redactAll(target, 0)...)
	if a.unknown() {
		attrs = append(attrs, slog.String("outcome", "unknown"))
	} else {
		attrs = append(attrs, slog.Uint64("revision", a.result.Revision))
	}
	if a.result.Replayed {
		attrs = append(attrs, slog.Bool("replayed", true))
	}
	a.log.LogAttrs(context.Background(), slog.LevelInfo, "write", attrs...)
	a.logged = true
}

package loadcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/kvfile"
)

// syncWriter applies the differences that a comparison has found, each on the condition that its key has not changed
// since. It stores no progress: after an interruption, the next comparison finds what is left.
type syncWriter struct {
	*fileLoad
	input *checkedInput
	total int // the number of differences
	// overtaken counts the keys that changed after they were compared, and unknown the edits whose outcome is unknown.
	written, deleted, overtaken, rejected, unknown atomic.Int64

	mu sync.Mutex // guards conflicting
	// conflicting has the puts of the transactions that a unique index rejected; see syncunique.go.
	conflicting []change
}

// edit is a change with its pair.
type edit struct {
	change
	kvfile.Pair
	remove bool
}

// apply makes the changes. It deletes first, because that frees space and unique values.
func (w *syncWriter) apply(ctx context.Context, deletes, puts []change) error {
	// Deletions have one writer, so that none follows an error.
	if err := w.inGroups(ctx, deletes, 1, func(group []edit) error {
		for i := range group {
			group[i].remove = true
		}
		return w.writeGroup(ctx, group)
	}); err != nil {
		return err
	}
	if err := w.inGroups(ctx, puts, groupWriters, func(group []edit) error { return w.writeGroup(ctx, group) }); err != nil {
		return err
	}
	return w.writeConflicting(ctx)
}

// inGroups reads the pairs of the changes, and passes them to concurrent calls of visit. It starts no call after an
// error.
func (w *syncWriter) inGroups(ctx context.Context, changes []change, concurrency int, visit func([]edit) error) error {
	calls, failed := errgroup.WithContext(ctx)
	calls.SetLimit(concurrency)
	for len(changes) > 0 && failed.Err() == nil {
		var group []edit
		for bytes := int64(0); len(changes) > 0 && len(group) < groupRows && bytes < groupBytes; changes = changes[1:] {
			p, err := w.input.pairAt(changes[0].offset)
			if err != nil {
				return cmp.Or(calls.Wait(), err)
			}
			group, bytes = append(group, edit{change: changes[0], Pair: p}), bytes+weight(p)
		}
		calls.Go(func() error {
			if failed.Err() != nil {
				return nil
			}
			return visit(group)
		})
	}
	return cmp.Or(calls.Wait(), ctx.Err())
}

// writeGroup applies edits that are all puts or all deletions. It finds a rejected row by bisection.
func (w *syncWriter) writeGroup(ctx context.Context, group []edit) error {
	applied, err := w.commit(ctx, group)
	if e := group[0]; len(group) == 1 && !e.remove && errors.Is(err, client.ErrTooLarge) {
		err = w.large.put(ctx, e.Pair, err, etcdUnchanged(e.Key, e.revision))
		if applied = []bool{err == nil}; errors.Is(err, client.ErrConflict) {
			err = nil
		} else if errors.Is(err, client.ErrUnknown) {
			w.unknown.Add(1)
		}
	}
	switch {
	case err == nil:
		for i, e := range group {
			w.countEdit(e, applied[i])
		}
	case group[0].remove, !rejectsRow(err):
		return err
	case errors.Is(err, client.ErrNotUnique):
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, e := range group {
			w.conflicting = append(w.conflicting, e.change)
		}
	case len(group) == 1:
		w.reject(group[0].Pair, err)
	default:
		if err := w.writeGroup(ctx, group[:len(group)/2]); err != nil {
			return err
		}
		return w.writeGroup(ctx, group[len(group)/2:])
	}
	return nil
}

// commit applies the edits in one transaction, and reports for each whether its key was still unchanged.
func (w *syncWriter) commit(ctx context.Context, edits []edit) (applied []bool, _ error) {
	ops := make([]client.Op, len(edits))
	for i, e := range edits {
		if revision := client.ModRevisionOf(string(e.Key)); e.remove { // a key that is already gone has the revision 0
			ops[i] = client.OpTxn(w.c.Txn().If(revision.LessOrEqual(e.revision)).Then(client.OpDelete(string(e.Key))))
		} else {
			ops[i] = client.OpTxn(w.c.Txn().If(revision.Equal(e.revision)).Then(opPut(e.Pair)))
		}
	}
	res, err := w.c.Txn().Then(ops...).Commit(ctx)
	if errors.Is(err, client.ErrUnknown) {
		w.unknown.Add(int64(len(edits)))
	}
	for _, r := range res.Results {
		applied = append(applied, r.Txn.Succeeded)
	}
	return applied, err
}

func (w *syncWriter) countEdit(e edit, applied bool) {
	switch {
	case !applied:
		w.overtaken.Add(1)
		w.log.printf("left %.200q alone, because it changed after it was compared", e.Key)
	case e.remove:
		w.deleted.Add(1)
	default:
		w.written.Add(1)
	}
	w.log.progress.Show("applied %d of %d changes", w.written.Load()+w.deleted.Load(), w.total)
}

func (w *syncWriter) reject(p kvfile.Pair, err error) {
	w.rejected.Add(1)
	w.log.rejected(p.Line, err)
}

func (w *syncWriter) done() string {
	return fmt.Sprintf("wrote %s and deleted %d", cli.Plural(w.written.Load(), "key"), w.deleted.Load())
}

// summarize prints the result, and returns an error if differences remain.
func (w *syncWriter) summarize(out io.Writer) error {
	if _, err := fmt.Fprintln(out, w.done()); err != nil {
		return cli.AfterWrite(err)
	}
	if rejected, overtaken := w.rejected.Load(), w.overtaken.Load(); rejected+overtaken > 0 {
		return cli.Failf(cli.ExitNo, "the prefix still differs from %s: the cluster rejected %s, and %s changed during the sync", w.log.name, cli.Plural(rejected, "row"), cli.Plural(overtaken, "key"))
	}
	return nil
}

// stopped adds the exit status and the progress to the error that stopped the sync.
func (w *syncWriter) stopped(err error) error {
	status, done := cli.ExitUnserved, w.done()
	if unknown := w.unknown.Load(); unknown > 0 {
		status, done = cli.ExitUnknown, fmt.Sprintf("%s, and may have changed %d more", done, unknown)
	}
	return &cli.ExitError{Status: status, Err: cli.PartlyDone{Err: err, Done: done + "; the same command syncs the rest"}}
}

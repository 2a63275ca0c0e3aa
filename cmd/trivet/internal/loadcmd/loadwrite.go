package loadcmd

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"slices"
	"sync"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/kvfile"
)

const (
	// loadWriters is the maximum number of single-key writes in flight: enough to fill the cluster's batches.
	loadWriters = 256
	// Without --if-absent, rows with distinct keys are grouped into transactions, which cost the members much less
	// than single writes. A group ends at groupRows or groupBytes, and up to groupWriters groups are in flight.
	groupRows, groupBytes, groupWriters = 128, 64 << 10, 8
	// maxWaitingBytes is the approximate memory limit for values waiting to be written.
	maxWaitingBytes = 64 << 20
)

// run writes the keys concurrently, keeping writes to the same key in order. If a write fails, those in flight
// still complete, so that they are counted. total is the expected number of keys.
func (l *fileLoad) run(writing context.Context, in io.Reader, total int64) error {
	ctx, cancel := context.WithCancelCause(writing)
	defer cancel(nil)
	var writers sync.WaitGroup
	queues, groupSize := make([]chan []kvfile.Pair, loadWriters), 1
	if (l.rows != nil || l.distinct && !l.hasJobs) && !l.ifAbsent { // transactions pay off: the keys are distinct, and few writes will fail
		queues, groupSize = queues[:groupWriters], groupRows
	}
	for i := range queues {
		queues[i] = make(chan []kvfile.Pair, 16)
		writers.Go(func() {
			for group := range queues[i] {
				if ctx.Err() == nil {
					l.write(writing, group, cancel)
					l.held.Release(weight(group...))
				}
			}
		})
	}
	var (
		group []kvfile.Pair
		bytes int64
		seed  = maphash.MakeSeed()
	)
	flush := func() error {
		l.log.progress.Show("loaded %d of %d keys", l.count.loaded.Load(), total)
		if err := l.held.Acquire(ctx, bytes); err != nil {
			return err
		}
		select {
		case queues[maphash.Bytes(seed, group[0].Key)%uint64(len(queues))] <- group:
			group, bytes = make([]kvfile.Pair, 0, groupSize), 0
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	add := func(p kvfile.Pair) error {
		if group, bytes = append(group, p), bytes+weight(p); len(group) < groupSize && bytes < groupBytes {
			return nil
		}
		return flush()
	}
	jobs := heldQueues{}
	err := l.readToWrite(ctx, in, func(p kvfile.Pair) error {
		if l.hold(jobs, p) {
			return nil
		}
		return add(p)
	})
	if err == nil {
		if err = l.dropStaleHolds(ctx, jobs); err != nil {
			cancel(err)
		}
	}
	if err == nil {
		err = jobs.releaseFragments(add)
	}
	if err == nil && len(group) > 0 {
		err = flush()
	}
	for _, q := range queues {
		close(q)
	}
	writers.Wait()
	if err == nil && ctx.Err() == nil {
		if err := l.loadJobs(ctx, jobs); err != nil {
			cancel(fmt.Errorf("%s: writing the jobs: %w", l.log.name, cli.InnerError{Err: err}))
		}
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
		if errors.Is(err, context.Canceled) {
			err = errors.New("interrupted")
		}
	} else if err != nil {
		err = &cli.ExitError{Status: cli.ExitUsage, Err: fmt.Errorf("%s: %w", l.log.name, err)}
	}
	if err != nil {
		l.log.progress.End()
		return l.stopped(err)
	}
	return nil
}

// readToWrite calls write for each pair to load. The input must have been checked.
func (l *fileLoad) readToWrite(ctx context.Context, in io.Reader, write func(kvfile.Pair) error) error {
	if l.replays {
		return l.converted.each(func(record []byte) error { return write(decodePair(slices.Clone(record))) })
	}
	var skipped int64
	skip := func(line int, err error) error {
		if skipped++; skipped > l.count.bad {
			return fmt.Errorf("line %d: the file has changed since it was checked: %w", line, err)
		}
		return nil
	}
	return l.read(untilDone(ctx, in), func(int, string) {}, func(position int64, p kvfile.Pair) error {
		if duplicate, err := l.keys.Marked(position); err != nil || duplicate {
			return err
		}
		return write(p)
	}, skip)
}

// inLine adds the file name and line number to a write error.
func (l *fileLoad) inLine(p kvfile.Pair, err error) error {
	return fmt.Errorf("%s: line %d: %w", l.log.name, p.Line, cli.InnerError{Err: err})
}

// untilDone returns a reader that fails once ctx is canceled, even if a read from in is blocked. The goroutine
// with the blocked read may last until the process exits.
func untilDone(ctx context.Context, in io.Reader) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { r.Close() })
	go func() {
		_, err := io.Copy(w, in)
		w.CloseWithError(err)
	}()
	return r
}

// stopped adds an exit status, the number of keys loaded so far, and advice to the error that stopped the load.
func (l *fileLoad) stopped(err error) error {
	var failed *cli.ExitError
	errors.As(cli.WithStatus(cli.ExitUnserved, err), &failed)
	status, done, next := failed.Status, fmt.Sprintf("%d keys were loaded", l.count.loaded.Load()), "the same command loads the rest"
	switch {
	case needsUpgrade(err):
		next = "the cluster must be upgraded to store these expiry times; after that, " + next
	case status == cli.ExitUsage:
		next = "once that is corrected, " + next
	case errors.Is(err, client.ErrPermissionDenied):
		next = "with a token that has permission, " + next
	}
	if unknown := l.count.unknown.Load(); unknown > 0 {
		status, done = cli.ExitUnknown, fmt.Sprintf("%s, and %d more may have been", done, unknown)
	}
	return &cli.ExitError{Status: status, Err: cli.PartlyDone{Err: err, Done: done + "; " + next}}
}

// weight returns the bytes that pairs count against maxWaitingBytes. No group exceeds that limit, because
// checkSize limits each pair.
func weight(pairs ...kvfile.Pair) (bytes int64) {
	for _, p := range pairs {
		bytes += int64(len(p.Key) + len(p.Value))
	}
	return bytes
}

// write writes pairs with distinct keys, and calls stop if the load must stop.
func (l *fileLoad) write(ctx context.Context, group []kvfile.Pair, stop func(error)) {
	if len(group) == 1 {
		if err := l.record(group[0], l.put(ctx, group[0])); err != nil {
			stop(l.inLine(group[0], err))
		}
		return
	}
	concurrently := func(write func(i int) error) {
		var each sync.WaitGroup
		for i, p := range group {
			each.Go(func() {
				if err := l.record(p, write(i)); err != nil {
					stop(l.inLine(p, err))
				}
			})
		}
		each.Wait()
	}
	separately := func() { concurrently(func(i int) error { return l.put(ctx, group[i]) }) }
	if slices.ContainsFunc(group, func(p kvfile.Pair) bool { return isPayload(p.Key) }) {
		separately()
		return
	}
	txn := l.c.Txn()
	for _, p := range group {
		if txn.Then(opPut(p)); !l.overwrite {
			txn.If(client.Absent(string(p.Key)))
		}
	}
	res, err := txn.Commit(ctx)
	someExist := err == nil && !res.Succeeded
	if someExist {
		txn = l.c.Txn()
		for _, p := range group {
			txn.Then(client.OpGet(string(p.Key)))
		}
		res, err = txn.Commit(ctx)
	}
	switch {
	case err == nil && someExist:
		renewed := l.renewTogether(ctx, group, res.Results)
		concurrently(func(i int) error {
			if renewed[i] {
				return nil
			}
			if got := res.Results[i].Get; got.Found {
				if err := l.reconcile(ctx, group[i], got.Item); err != errKeyChanged {
					return err
				}
			}
			return l.put(ctx, group[i])
		})
	case err == nil:
		l.count.loaded.Add(int64(len(group)))
	case errors.Is(err, client.ErrUnknown):
		l.count.unknown.Add(int64(len(group)))
		stop(l.inLine(group[0], err))
	case rejectsRow(err), errors.Is(err, client.ErrQuota), errors.Is(err, client.ErrPermissionDenied):
		separately() // to find out which rows are at fault
	default:
		stop(l.inLine(group[0], err))
	}
}

type putOption interface {
	client.PutOption
	client.OpPutOption
}

// optionsOf returns the options that give a key the expiry and the evictable mark of its pair.
func optionsOf(p kvfile.Pair) (opts []putOption) {
	switch {
	case p.HasRunningTTL():
		opts = append(opts, client.WithTTLUntil(p.TTL, p.ExpiresAt))
	case p.RealTime:
		opts = append(opts, client.WithTTL(p.TTL))
	case p.TTL > 0:
		opts = append(opts, client.WithTTL(p.TTL), client.TTLPauses())
	case !p.ExpiresAt.IsZero():
		opts = append(opts, client.WithExpiresAt(p.ExpiresAt))
	}
	if p.Evictable {
		opts = append(opts, client.Evictable())
	}
	return opts
}

func isPermanent(p kvfile.Pair) bool { return p.TTL == 0 && p.ExpiresAt.IsZero() }

func opPut(p kvfile.Pair) client.Op {
	var opts []client.OpPutOption
	for _, o := range optionsOf(p) {
		opts = append(opts, o)
	}
	return client.OpPut(string(p.Key), p.Value, opts...)
}

func (l *fileLoad) put(ctx context.Context, p kvfile.Pair) error {
	switch {
	case isPayload(p.Key):
		return l.putPayload(ctx, p)
	case l.ifAbsent:
		return l.putAt(ctx, p, 0)
	case !l.overwrite:
		return l.putUnlessDifferent(ctx, p)
	}
	err := l.putKey(ctx, p)
	if errors.Is(err, client.ErrTooLarge) {
		return l.large.put(ctx, p, err)
	}
	return err
}

// putAt writes a pair if its key was last written at a revision, or is absent if that is 0.
func (l *fileLoad) putAt(ctx context.Context, p kvfile.Pair, revision uint64) error {
	var condition client.PutOption = client.IfAbsent()
	if revision != 0 {
		condition = client.IfRevision(revision)
	}
	err := l.putKey(ctx, p, condition)
	if errors.Is(err, client.ErrTooLarge) {
		return l.large.put(ctx, p, err, etcdUnchanged(p.Key, revision))
	}
	return err
}

func (l *fileLoad) putKey(ctx context.Context, p kvfile.Pair, opts ...client.PutOption) error {
	for _, o := range optionsOf(p) {
		opts = append(opts, o)
	}
	_, err := l.c.Put(ctx, string(p.Key), p.Value, opts...)
	return err
}

// record counts the result of a write. It returns err if the load must stop.
func (l *fileLoad) record(p kvfile.Pair, err error) error {
	switch {
	case err == nil:
		l.count.loaded.Add(1)
	case errors.Is(err, client.ErrUnknown):
		l.count.unknown.Add(1)
		return err
	case l.rows == nil && errors.Is(err, client.ErrPoolConflict):
		l.count.ofPool.Add(1)
	case errors.Is(err, errDiffers):
		if l.count.differing.Add(1) <= maxBadRowsShown {
			l.log.error(p.Line, fmt.Errorf("%.200q %w", p.Key, err))
		}
		if isPayload(p.Key) {
			l.rejectedPayloads.Store(string(p.Key), nil)
		}
	case rejectsRow(err), errors.Is(err, errJobRejected):
		l.reject(p, err)
	case errors.Is(err, client.ErrConflict) && l.ifAbsent:
		l.count.kept.Add(1)
	default:
		return err
	}
	return nil
}

// reject reports and counts a row that the cluster does not accept.
func (l *fileLoad) reject(p kvfile.Pair, err error) {
	if errors.Is(err, client.ErrTooLarge) {
		err = fmt.Errorf("%w; the limit is set by trivet serve --max-value", err)
	}
	l.count.rejected.Add(1)
	l.log.error(p.Line, err)
	if isPayload(p.Key) {
		l.rejectedPayloads.Store(string(p.Key), nil)
	}
}

// rejectsRow reports whether err is specific to one row, as a violation of a unique index is.
func rejectsRow(err error) bool {
	if needsUpgrade(err) {
		return false
	}
	if e, ok := errors.AsType[*client.Error](err); ok && (e.Code == "not_unique" || e.Code == "not_indexable") {
		return true
	}
	return errors.Is(err, client.ErrBadRequest) || errors.Is(err, client.ErrTooLarge) || errors.Is(err, client.ErrPoolConflict)
}

// needsUpgrade reports whether err means that the cluster's feature level is too low for a write.
func needsUpgrade(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Code == "upgrading"
}

package loadcmd

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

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

// A writer makes the second pass of a plain load.
type writer struct {
	*fileLoad
	input *checkedInput
	count writeCounts
	// held limits the size of the values waiting to be written.
	held *semaphore.Weighted
	// streamFailed is set once a stream of TTLs has failed, so that later groups do not wait for one.
	streamFailed atomic.Bool
	// rejectedPayloads is the set of the keys of the payloads that were not written.
	rejectedPayloads sync.Map
	postponed        postponedPayloads
}

func (l *fileLoad) newWriter(input *checkedInput) *writer {
	return &writer{fileLoad: l, input: input, held: semaphore.NewWeighted(maxWaitingBytes)}
}

// run writes the keys concurrently, keeping writes to the same key in order. If a write fails, those in flight
// still complete, so that they are counted.
func (w *writer) run(writing context.Context) error {
	ctx, cancel := context.WithCancelCause(writing)
	defer cancel(nil)
	var writers sync.WaitGroup
	queues, groupSize := make([]chan []kvfile.Pair, loadWriters), 1
	if (w.isTable() || w.input.distinct && !w.input.hasJobs) && !w.ifAbsent { // transactions pay off: the keys are distinct, and few writes will fail
		queues, groupSize = queues[:groupWriters], groupRows
	}
	for i := range queues {
		queues[i] = make(chan []kvfile.Pair, 16)
		writers.Go(func() {
			for group := range queues[i] {
				if ctx.Err() == nil {
					w.write(writing, group, cancel)
					w.held.Release(weight(group...))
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
		w.log.progress.Show("loaded %d of %d keys", w.count.loaded.Load(), w.input.pairs)
		if err := w.held.Acquire(ctx, bytes); err != nil {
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
	jobs := &jobWriter{fileLoad: w.fileLoad, count: &w.count, queues: heldQueues{}}
	err := w.input.each(ctx, func(p kvfile.Pair) error {
		if jobs.hold(p) {
			return nil
		}
		return add(p)
	})
	if err == nil {
		if err = jobs.dropStaleHolds(ctx); err != nil {
			cancel(err)
		}
	}
	if err == nil {
		err = jobs.queues.releaseFragments(add)
	}
	if err == nil && len(group) > 0 {
		err = flush()
	}
	for _, q := range queues {
		close(q)
	}
	writers.Wait()
	if err == nil && ctx.Err() == nil {
		jobs.endCanceled(w.input.omittedReceipts)
		if err := w.putPostponed(ctx, jobs.queues); err != nil {
			cancel(err)
		}
	}
	if err == nil && ctx.Err() == nil {
		jobs.dropRejected(&w.rejectedPayloads)
		if err := jobs.write(ctx); err != nil {
			cancel(fmt.Errorf("%s: writing the jobs: %w", w.log.name, cli.InnerError{Err: err}))
		}
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
		if errors.Is(err, context.Canceled) {
			err = errors.New("interrupted")
		}
	} else if err != nil {
		err = &cli.ExitError{Status: cli.ExitUsage, Err: fmt.Errorf("%s: %w", w.log.name, err)}
	}
	if err != nil {
		w.log.progress.End()
		return w.stopped(err)
	}
	return nil
}

// inLine adds the file name and line number to a write error.
func (w *writer) inLine(p kvfile.Pair, err error) error {
	return fmt.Errorf("%s: line %d: %w", w.log.name, p.Line, cli.InnerError{Err: err})
}

// stopped adds an exit status, the number of keys loaded so far, and advice to the error that stopped the load.
func (w *writer) stopped(err error) error {
	var failed *cli.ExitError
	errors.As(cli.WithStatus(cli.ExitUnserved, err), &failed)
	status, done, next := failed.Status, fmt.Sprintf("%d keys were loaded", w.count.loaded.Load()), "the same command loads the rest"
	switch {
	case status == cli.ExitUsage:
		next = "once that is corrected, " + next
	case errors.Is(err, client.ErrPermissionDenied):
		next = "with a token that has permission, " + next
	}
	if unknown := w.count.unknown.Load(); unknown > 0 {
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
func (w *writer) write(ctx context.Context, group []kvfile.Pair, stop func(error)) {
	if len(group) == 1 {
		if err := w.record(group[0], w.put(ctx, group[0])); err != nil {
			stop(w.inLine(group[0], err))
		}
		return
	}
	concurrently := func(write func(i int) error) {
		var each sync.WaitGroup
		for i, p := range group {
			each.Go(func() {
				if err := w.record(p, write(i)); err != nil {
					stop(w.inLine(p, err))
				}
			})
		}
		each.Wait()
	}
	separately := func() { concurrently(func(i int) error { return w.put(ctx, group[i]) }) }
	if slices.ContainsFunc(group, func(p kvfile.Pair) bool { return isPayload(p.Key) }) {
		separately()
		return
	}
	txn := w.c.Txn()
	for _, p := range group {
		if txn.Then(opPut(p)); !w.overwrite {
			txn.If(client.Absent(string(p.Key)))
		}
	}
	res, err := txn.Commit(ctx)
	someExist := err == nil && !res.Succeeded
	if someExist {
		txn = w.c.Txn()
		for _, p := range group {
			txn.Then(client.OpGet(string(p.Key)))
		}
		res, err = txn.Commit(ctx)
	}
	switch {
	case err == nil && someExist:
		renewed := w.renewTogether(ctx, group, res.Results)
		concurrently(func(i int) error {
			if renewed[i] {
				return nil
			}
			if got := res.Results[i].Get; got.Found {
				if err := w.reconcile(ctx, group[i], got.Item); err != errKeyChanged {
					return err
				}
			}
			return w.put(ctx, group[i])
		})
	case err == nil:
		w.count.loaded.Add(int64(len(group)))
	case errors.Is(err, client.ErrUnknown):
		w.count.unknown.Add(int64(len(group)))
		stop(w.inLine(group[0], err))
	case rejectsRow(err), errors.Is(err, client.ErrQuota), errors.Is(err, client.ErrPermissionDenied):
		separately() // to find out which rows are at fault
	default:
		stop(w.inLine(group[0], err))
	}
}

type putOption interface {
	client.PutOption
	client.OpPutOption
}

// optionsOf returns the options that give a key the expiry and the evictable mark of its pair.
func optionsOf(p kvfile.Pair) (opts []putOption) {
	switch left := p.TimeLeft(); {
	case p.RealTime && p.HasRunningTTL():
		opts = append(opts, client.WithTTLUntil(p.TTL, p.ExpiresAt))
	case p.RealTime:
		opts = append(opts, client.WithTTL(p.TTL))
	case left >= kvfile.MinTTL: // a cluster cannot start a TTL that pauses partway through, so it is shortened
		opts = append(opts, client.WithTTL(left), client.TTLPauses())
	case !p.ExpiresAt.IsZero(): // or less is left than the shortest TTL, which would extend the key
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

func (w *writer) put(ctx context.Context, p kvfile.Pair) error {
	switch {
	case isPayload(p.Key):
		return w.putPayload(ctx, p)
	case w.ifAbsent:
		return w.putAt(ctx, p, 0)
	case !w.overwrite:
		return w.putUnlessDifferent(ctx, p)
	}
	err := w.putKey(ctx, p)
	if errors.Is(err, client.ErrTooLarge) {
		return w.large.put(ctx, p, err)
	}
	return err
}

// putAt writes a pair if its key was last written at a revision, or is absent if that is 0.
func (w *writer) putAt(ctx context.Context, p kvfile.Pair, revision uint64) error {
	var condition client.PutOption = client.IfAbsent()
	if revision != 0 {
		condition = client.IfRevision(revision)
	}
	err := w.putKey(ctx, p, condition)
	if errors.Is(err, client.ErrTooLarge) {
		return w.large.put(ctx, p, err, etcdUnchanged(p.Key, revision))
	}
	return err
}

func (w *writer) putKey(ctx context.Context, p kvfile.Pair, opts ...client.PutOption) error {
	for _, o := range optionsOf(p) {
		opts = append(opts, o)
	}
	_, err := w.c.Put(ctx, string(p.Key), p.Value, opts...)
	return err
}

// record counts the result of a write. It returns err if the load must stop.
func (w *writer) record(p kvfile.Pair, err error) error {
	switch {
	case err == nil:
		w.count.loaded.Add(1)
	case errors.Is(err, errPostponed):
	case errors.Is(err, client.ErrUnknown):
		w.count.unknown.Add(1)
		return err
	case !w.isTable() && errors.Is(err, client.ErrPoolConflict):
		w.count.ofPool.Add(1)
	case errors.Is(err, errDiffers):
		if w.count.differing.Add(1) <= maxBadRowsShown {
			w.log.error(p.Line, fmt.Errorf("%.200q %w", p.Key, err))
		}
		w.notePayload(p)
	case rejectsRow(err), errors.Is(err, errJobRejected):
		w.count.rejected.Add(1)
		w.log.rejected(p.Line, err)
		w.notePayload(p)
	case errors.Is(err, client.ErrConflict) && w.ifAbsent:
		w.count.kept.Add(1)
	default:
		return err
	}
	return nil
}

// notePayload records a pair that was not written, if it is the payload of a job.
func (w *writer) notePayload(p kvfile.Pair) {
	if isPayload(p.Key) {
		w.rejectedPayloads.Store(string(p.Key), nil)
	}
}

// rejectsRow reports whether err is specific to one row, as a violation of a unique index is.
func rejectsRow(err error) bool {
	if e, ok := errors.AsType[*client.Error](err); ok && (e.Code == "not_unique" || e.Code == "not_indexable") {
		return true
	}
	return errors.Is(err, client.ErrBadRequest) || errors.Is(err, client.ErrTooLarge) || errors.Is(err, client.ErrPoolConflict)
}

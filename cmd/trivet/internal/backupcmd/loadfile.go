package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/spf13/cobra"
	"golang.org/x/sync/semaphore"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/store"
)

// fileLoad loads the keys of a file.
type fileLoad struct {
	c        *client.Client
	name     string // for errors
	prefix   string
	ifAbsent bool
	leased   bool
	progress *cli.Progress

	// held limits the size of the values waiting to be written.
	held *semaphore.Weighted

	// Keys by outcome. unknown counts writes that failed and may have been applied.
	loaded, kept, outside, withLease, ofPool, unknown atomic.Int64
	// padded counts the pairs with surrounding spaces. The first is on line firstPadded.
	padded, firstPadded int
}

// checkedFile is the result of validating a file. It is zero if the file can be read only once.
type checkedFile struct {
	keys    int64       // number of keys to load
	longest kvfile.Pair // the pair with the longest value
}

// loadWriters is the number of writes in flight: enough to fill the cluster's batches.
const loadWriters = 256

// maxWaitingBytes is the approximate memory limit for values waiting to be written.
const maxWaitingBytes = 64 << 20

// loadFile serves `trivet load FILE`.
func (f *loadFlags) loadFile(cmd *cobra.Command, path string) error {
	in, name := cmd.InOrStdin(), "standard input"
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return &cli.ExitError{Status: cli.ExitUsage, Err: err}
		}
		defer file.Close()
		in, name = file, path
	}
	l := &fileLoad{held: semaphore.NewWeighted(maxWaitingBytes), name: name, prefix: f.prefix, ifAbsent: f.ifAbsent, leased: f.leased, progress: cli.NewProgress(cmd.ErrOrStderr(), "")}
	defer l.progress.End()
	// An invalid file must not change anything.
	file, err := l.check(in)
	if err != nil {
		return err
	}
	c, ctx, end, err := f.Open(cmd, true)
	if err != nil {
		return err
	}
	defer end()
	l.c = c
	if file.keys > 0 {
		if err := l.checkLength(ctx, file.longest); err != nil {
			return err
		}
	}
	if err := l.run(ctx, in, file.keys); err != nil {
		return err
	}
	l.progress.End()
	return cli.AfterWrite(l.report(cmd.OutOrStdout()))
}

// check validates a regular file and rewinds it.
func (l *fileLoad) check(in io.Reader) (checked checkedFile, err error) {
	file, ok := in.(*os.File)
	if !ok {
		return checked, nil
	}
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return checked, nil
	}
	begin, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return checked, err
	}
	err = kvfile.Read(file, func(p kvfile.Pair) error {
		if !l.hasPrefix(p) || l.endsWithLease(p) {
			return nil
		}
		if len(p.Key) > store.MaxKeyBytes {
			return fmt.Errorf("line %d: the key is %d bytes long, but the limit is %d", p.Line, len(p.Key), store.MaxKeyBytes)
		}
		if checked.keys++; len(p.Value) >= len(checked.longest.Value) {
			checked.longest = p
		}
		return nil
	})
	if err != nil {
		return checked, cli.Failf(cli.ExitUsage, "%s: %w; nothing was loaded", l.name, err)
	}
	_, err = file.Seek(begin, io.SeekStart)
	return checked, err
}

func (l *fileLoad) hasPrefix(p kvfile.Pair) bool { return strings.HasPrefix(string(p.Key), l.prefix) }

func (l *fileLoad) endsWithLease(p kvfile.Pair) bool { return p.Lease != 0 && !l.leased }

// neverRevision is the highest revision that the API accepts.
const neverRevision = 1<<53 - 1

// checkLength checks a value against the members' size limit, by writing it with a precondition that
// no key meets.
func (l *fileLoad) checkLength(ctx context.Context, p kvfile.Pair) error {
	_, err := l.c.Put(ctx, string(p.Key), p.Value, client.IfRevision(neverRevision))
	switch {
	case err == nil, errors.Is(err, client.ErrConflict), errors.Is(err, client.ErrPoolConflict):
		return nil
	case errors.Is(err, client.ErrTooLarge):
		err = l.inLine(p, err)
	case errors.Is(err, client.ErrUnknown): // the write changes nothing in either case
		err = &cli.ExitError{Status: cli.ExitUnserved, Err: err}
	}
	return cli.PartlyDone{Err: err, Done: "nothing was loaded"}
}

// inLine adds the file name and line number to a write error.
func (l *fileLoad) inLine(p kvfile.Pair, err error) error {
	return fmt.Errorf("%s: line %d: %w", l.name, p.Line, cli.InnerError{Err: err})
}

// run writes the keys concurrently, keeping writes to the same key in order. If a write fails, those in flight
// still complete, so that they are counted.
func (l *fileLoad) run(writing context.Context, in io.Reader, keys int64) error {
	ctx, cancel := context.WithCancelCause(writing)
	defer cancel(nil)
	var writers sync.WaitGroup
	var queues [loadWriters]chan kvfile.Pair
	for i := range queues {
		queues[i] = make(chan kvfile.Pair, 16)
		writers.Go(func() {
			for p := range queues[i] {
				if ctx.Err() != nil {
					continue
				}
				err := l.put(writing, p)
				l.held.Release(weight(p))
				if err != nil {
					cancel(l.inLine(p, err))
				}
			}
		})
	}
	seed := maphash.MakeSeed()
	err := kvfile.Read(untilDone(ctx, in), func(p kvfile.Pair) error {
		if !l.hasPrefix(p) {
			l.outside.Add(1)
			return nil
		}
		if l.endsWithLease(p) {
			l.withLease.Add(1)
			return nil
		}
		if p.Padded {
			l.padded, l.firstPadded = l.padded+1, cmp.Or(l.firstPadded, p.Line)
		}
		if done := l.loaded.Load(); keys > 0 {
			l.progress.Show("loaded %d of %d keys", done, keys)
		} else {
			l.progress.Show("loaded %d keys", done)
		}
		if err := l.held.Acquire(ctx, weight(p)); err != nil {
			return err
		}
		select {
		case queues[maphash.Bytes(seed, p.Key)%loadWriters] <- p:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	for _, q := range queues {
		close(q)
	}
	writers.Wait()
	if ctx.Err() != nil {
		err = context.Cause(ctx)
		if errors.Is(err, context.Canceled) {
			err = errors.New("interrupted")
		}
	} else if err != nil {
		err = &cli.ExitError{Status: cli.ExitUsage, Err: fmt.Errorf("%s: %w", l.name, err)}
	}
	if err != nil {
		l.progress.End()
		return l.stopped(err)
	}
	return nil
}

// untilDone returns a reader that fails once ctx is canceled, even if in is blocked. That read may last until the process exits.
func untilDone(ctx context.Context, in io.Reader) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { r.Close() })
	go func() {
		_, err := io.Copy(w, in)
		w.CloseWithError(err)
	}()
	return r
}

// stopped adds the progress so far and advice to an error.
func (l *fileLoad) stopped(err error) error {
	var failed *cli.ExitError
	errors.As(cli.WithStatus(cli.ExitUnserved, err), &failed)
	status, done, next := failed.Status, fmt.Sprintf("%d keys were loaded", l.loaded.Load()), "the same command loads the rest"
	switch {
	case status == cli.ExitUsage:
		next = "once that is corrected, " + next
	case errors.Is(err, client.ErrPermissionDenied):
		next = "with a token that has permission, " + next
	}
	if unknown := l.unknown.Load(); unknown > 0 {
		status, done = cli.ExitUnknown, fmt.Sprintf("%s, and %d more may have been", done, unknown)
	}
	return &cli.ExitError{Status: status, Err: cli.PartlyDone{Err: err, Done: done + "; " + next}}
}

func weight(p kvfile.Pair) int64 { return int64(min(len(p.Key)+len(p.Value), maxWaitingBytes)) }

func (l *fileLoad) put(ctx context.Context, p kvfile.Pair) error {
	var opts []client.PutOption
	if l.ifAbsent {
		opts = append(opts, client.IfAbsent())
	}
	_, err := l.c.Put(ctx, string(p.Key), p.Value, opts...)
	switch {
	case errors.Is(err, client.ErrConflict):
		l.kept.Add(1)
	case errors.Is(err, client.ErrPoolConflict):
		l.ofPool.Add(1)
	case errors.Is(err, client.ErrUnknown):
		l.unknown.Add(1)
		return err
	case err != nil:
		return err
	default:
		l.loaded.Add(1)
	}
	return nil
}

func (l *fileLoad) report(out io.Writer) error {
	text := fmt.Sprintf("loaded %d keys\n", l.loaded.Load())
	for _, left := range []struct {
		keys int64
		why  string
	}{
		{l.kept.Load(), "already exist"},
		{l.outside.Load(), "do not begin with --prefix"},
		{l.withLease.Load(), "had a lease (--leased loads them as permanent keys)"},
		{l.ofPool.Load(), "are managed by pools"},
	} {
		if left.keys > 0 {
			text += fmt.Sprintf("left out %d that %s\n", left.keys, left.why)
		}
	}
	if l.padded > 0 {
		text += fmt.Sprintf("kept spaces before or after the key or value of %d, first in line %d\n", l.padded, l.firstPadded)
	}
	_, err := io.WriteString(out, text)
	return err
}

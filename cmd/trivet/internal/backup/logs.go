package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"

	"trivet/client"
	"trivet/internal/logstream"
)

const (
	// segmentBytes is the size at which a member ends a log response (httpapi/log.go).
	segmentBytes = 16 << 20
	// flushTimeout is how long a stopping archiver may take to store the last entries.
	flushTimeout = 10 * time.Second
)

// A cluster that is written to all the time yields one segment per upload interval, or about 8,600 objects a day by
// default. A busy one yields more, because of segmentBytes. Each request adds a record to a member's --audit-log.

// copyLog copies the log until ctx is canceled or the history changes. It holds one segment at a time, so a slow target
// delays the next request and never blocks the cluster.
func (s *session) copyLog(ctx context.Context) error {
	// Received entries may be the only copy left, so writes to the target use a context that outlives ctx by
	// flushTimeout.
	flush, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { sleep(flush, flushTimeout); cancel() })()

	c := copier{session: s}
	for backoff := minBackoff; ctx.Err() == nil; {
		switch err := c.copySegment(ctx, flush, s.cfg.Every); {
		case err == nil || ctx.Err() != nil:
			backoff = minBackoff
		case historyChanged(err), errors.Is(err, client.ErrWrongCluster):
			return err
		default:
			c.interrupted = true
			s.failed("cannot copy the log", err)
			sleep(ctx, backoff)
			backoff = min(2*backoff, maxBackoff)
		}
	}
	if err := c.copySegment(flush, flush, 0); err != nil && !historyChanged(err) {
		s.cfg.Logger.Warn("stopping before the latest writes were archived; the next run will copy them", "error", err)
	}
	return nil
}

// copier is the state of the log goroutine.
type copier struct {
	*session
	response bytes.Buffer
	// interrupted is set if an attempt to copy the log has failed since the last segment was stored.
	interrupted bool
	// idle has the marks that the next one replaces, or is nil if they must be listed.
	idle []idleMark
}

// copySegment stores the entries after the current position as one segment, including those that the cluster
// writes within wait. Entries that arrive before an error are still stored.
func (c *copier) copySegment(ctx, flush context.Context, wait time.Duration) error {
	covered := time.Now()
	entries, err := c.next(ctx, wait)
	if len(entries) > 0 {
		if err := c.checkOtherWriters(flush, entries); err != nil {
			return err
		}
		if err := c.store(flush, entries); err != nil {
			return err
		}
		c.interrupted = false
		c.advance(markOf(last(entries)))
	}
	if err != nil {
		return err
	}
	if len(entries) == 0 && !c.truncated() {
		if err := c.markIdle(flush, covered); err != nil {
			c.cfg.Logger.Debug("cannot record that the cluster is idle", "error", err)
		}
	}
	if at := last(entries).At; c.truncated() && at.Before(covered) {
		covered = at
	} else if c.truncated() && inFuture(at) {
		return nil // the leader's clock is ahead, so it cannot show how far the archive lags
	}
	c.updateCovered(func() { c.copiedAt = covered })
	return nil
}

// truncated reports whether the last response ended because of its size.
func (c *copier) truncated() bool { return c.response.Len() >= segmentBytes }

// next returns the entries after the current position. It requests the last copied entry again, so that each response
// proves that it continues the same history.
func (c *copier) next(ctx context.Context, wait time.Duration) ([]logstream.Entry, error) {
	p := c.position
	entries, err := c.request(ctx, p.index, wait)
	switch {
	case p.compare == nil && errors.Is(err, errUnproven):
		return c.request(ctx, p.index+1, wait)
	case len(entries) == 0 && err != nil:
		return nil, err
	case len(entries) == 0, p.compare == nil, p.compare(entries[0]) != nil:
		return nil, errDiverged
	case len(entries) == 1 && c.truncated(): // the entry that was requested again filled the whole response
		return c.request(ctx, p.index+1, wait)
	}
	return entries[1:], err
}

// request returns the complete entries of one response, even if it was cut off by an error.
func (c *copier) request(ctx context.Context, from uint64, wait time.Duration) ([]logstream.Entry, error) {
	c.response.Reset()
	err := c.cfg.Source.LogSave(ctx, from, wait, &c.response)
	if err != nil && c.response.Len() == 0 {
		return nil, historyError(err)
	}
	header, entries, invalid := parseStream(bytes.NewReader(c.response.Bytes()))
	if header.First != 0 && !c.cluster.isSourceOf(header) {
		return nil, errOtherCluster
	}
	return entries, errors.Join(err, invalid)
}

// checkOtherWriters detects a rollback to a point after the current position, but before the end of what a
// snapshot or another archiver has stored. A rollback always causes an election or a failed request, so the
// target is listed only after one of those.
func (c *copier) checkOtherWriters(ctx context.Context, entries []logstream.Entry) error {
	if !c.interrupted && !slices.ContainsFunc(entries, func(e logstream.Entry) bool { return e.Kind != logstream.Command }) {
		return nil
	}
	var end mark
	err := c.retry(ctx, "cannot list the archive", func() (err error) {
		end, err = c.archive.end(ctx)
		return err
	})
	switch {
	case err != nil || end.index < entries[0].Index:
		return err
	case end.index <= last(entries).Index:
		return end.compare(entries[end.index-entries[0].Index])
	}
	return c.cluster.contains(ctx, end)
}

// store writes entries as one segment, retrying until ctx is canceled.
func (c *copier) store(ctx context.Context, entries []logstream.Entry) error {
	var content bytes.Buffer
	if err := c.encode(&content, entries); err != nil {
		return err
	}
	at := slices.MaxFunc(entries, func(a, b logstream.Entry) int { return a.At.Compare(b.At) }).At
	if at.IsZero() {
		at = time.Now()
	}
	l := Log{First: entries[0].Index, Last: last(entries).Index, At: at, Sum: sumOf(content.Bytes()), Encrypted: c.cfg.Keys.encrypts()}
	err := c.retry(ctx, "cannot write a log segment", func() error { return c.archive.write(ctx, l.name(), content.Bytes()) })
	if err == nil {
		c.update(func(r *Report) { r.Bytes += uint64(content.Len()) })
	}
	return err
}

// encode writes entries as a compressed and, if configured, encrypted log stream.
func (c *copier) encode(w io.Writer, entries []logstream.Entry) error {
	sealed, err := c.cfg.Keys.encrypt(w)
	if err != nil {
		return err
	}
	zw, err := zstd.NewWriter(sealed, zstd.WithEncoderLevel(zstd.SpeedDefault), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	if err != nil {
		return err
	}
	buf := logstream.AppendHeader(nil, logstream.Header{Cluster: c.cluster.id, Seed: c.cluster.seed, First: entries[0].Index})
	for _, e := range entries {
		buf = logstream.AppendEntry(buf, e)
		if _, err := zw.Write(buf); err != nil {
			return err
		}
		buf = buf[:0]
	}
	return errors.Join(zw.Close(), sealed.Close())
}

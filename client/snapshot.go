package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"trivet/internal/trivetpb"
)

const (
	// snapshotIdle is how long a snapshot download may make no progress.
	snapshotIdle = time.Minute
	// snapshotTimeout is how long a member may take to start sending, in the first round. Like any linearizable
	// read, it may have to wait for the leader.
	snapshotTimeout = 2 * time.Second
)

// SnapshotSave writes a checksummed backup of the cluster to w, for use with SnapshotRestore. It includes every
// write that was acknowledged before the call. If progress is non-nil, it is called in the caller's goroutine
// with the number of bytes written so far.
//
// The call tries the members in turn until one starts sending. It then returns [ErrUnavailable] within seconds
// if that member hangs while another is ready, or after a minute without progress. After such an error, or one
// from w, the output is incomplete and must be discarded.
func (c *Client) SnapshotSave(ctx context.Context, w io.Writer, progress func(bytes int64)) error {
	r := &request{
		op: "save a snapshot", method: http.MethodGet, path: snapshotPath, header: http.Header{"Accept": {octetStream}},
		noTimeout: true, runsCallerCode: true, nodeTimeout: snapshotTimeout, onFailure: c.warnOfStall,
	}
	r.attemptFunc = func(ctx context.Context, n *node, timeout time.Duration) *Error {
		s, e := c.openStream(ctx, n, r, timeout, snapshotIdle, octetStream)
		if e != nil {
			return e
		}
		defer s.close()
		s.stall.monitor = func(move func()) func() { return c.monitorSnapshot(n, s.header.Get("Trivet-Node"), move) }
		return c.copyStream(r, n, s, w, progress)
	}
	return c.do(ctx, r)
}

// RestoreResult is the result of SnapshotRestore.
type RestoreResult struct {
	// Revision is the cluster's new revision. It exceeds all earlier revisions, which are now compacted.
	Revision uint64
	// Keys and Leases count the snapshot's keys and leases, and Bytes is the size of its data.
	Keys, Bytes, Leases uint64
}

// SnapshotRestore atomically replaces the cluster's state with a snapshot. It reads file from its current
// position to the end, and rewinds to that position to retry on another member. progress works as in
// SnapshotSave, but is called in another goroutine.
//
// A failed restore leaves the state unchanged, except after [ErrUnknown]: the restore may then have been
// applied or may still be, and is not retried. SnapshotRestore returns [ErrBadRequest] if the file is corrupt
// or not a snapshot.
//
// The call leaves a hung member within seconds if another is ready. Besides ctx, the other time limits are one
// minute without progress, and five minutes plus one per GiB after the upload completes.
func (c *Client) SnapshotRestore(ctx context.Context, file io.ReadSeeker, progress func(bytes int64)) (RestoreResult, error) {
	const op = "restore a snapshot"
	start, err := file.Seek(0, io.SeekCurrent)
	var end int64
	if err == nil {
		end, err = file.Seek(0, io.SeekEnd)
	}
	switch {
	case err != nil:
		return RestoreResult{}, localFailure(op, "reading the file", err)
	case end <= start:
		return RestoreResult{}, refusal(op, trivetpb.Code_BAD_REQUEST, "the file is empty")
	}
	var result RestoreResult
	r := &request{
		op: op, method: http.MethodPut, path: snapshotPath, contentType: octetStream, write: true, noTimeout: true, runsCallerCode: true,
		upload: &upload{file: file, start: start, size: end - start, progress: progress}, onFailure: c.warnOfStall,
		decode: func(a *response) error {
			var doc struct {
				Revision uint64  `json:"revision"`
				Keys     *uint64 `json:"keys"`
				Bytes    uint64  `json:"bytes"`
				Leases   uint64  `json:"leases"`
			}
			if err := decodeJSON(a, &doc); err != nil {
				return err
			}
			if doc.Revision == 0 || doc.Keys == nil {
				return missing("revision or keys")
			}
			result = RestoreResult{Revision: doc.Revision, Keys: *doc.Keys, Bytes: doc.Bytes, Leases: doc.Leases}
			return nil
		},
	}
	r.attemptFunc = func(ctx context.Context, n *node, timeout time.Duration) *Error {
		return c.attemptUpload(ctx, n, r, timeout)
	}
	// The restored state does not contain the client's session.
	defer c.sessions.rotate()
	if err := c.do(ctx, r); err != nil {
		return RestoreResult{}, err
	}
	c.caches.wroteKeys(All(), r.timeline, result.Revision)
	return result, nil
}

// localFailure returns the error for a failure of the caller's reader or writer.
func localFailure(op, what string, err error) *Error {
	return &Error{op: op, Code: codeLocal, Detail: fmt.Sprintf("%s: %v", what, err), Outcome: NotApplied, causes: []error{err}}
}

// countedWriter counts the bytes written to it.
type countedWriter struct {
	w        io.Writer
	progress func(int64)
	n        int64
	err      error
}

func (w *countedWriter) Write(p []byte) (int, error) {
	n, err := w.w.Write(p)
	w.n += int64(n)
	if err == nil && n < len(p) {
		err = io.ErrShortWrite
	}
	w.err = err
	if err == nil && w.progress != nil {
		w.progress(w.n)
	}
	return n, err
}

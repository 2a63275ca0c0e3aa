package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"trivet/trivetpb"
)

const (
	// snapshotIdle is how long a snapshot may stand still while it is sent.
	snapshotIdle = time.Minute
	// snapshotTimeout is how long a node may take to begin sending one, in the first round. It may
	// have to wait for the leader, as for any linearizable read; or it hangs.
	snapshotTimeout = 2 * time.Second
)

// SnapshotSave writes a backup of the whole cluster to w: a file for SnapshotRestore, with a
// checksum of its own. It has every write that was acknowledged before the call. progress, which
// may be nil, is called now and then with the number of bytes written, in the caller's goroutine.
//
// There is no time limit but ctx, and a minute without any progress. Nodes are tried one after the
// other until one begins to send. What is then written to w is not taken back: if an error comes
// later (ErrUnavailable, or w's own), w has a useless part of a backup. If the call succeeds, w has
// the complete file.
func (c *Client) SnapshotSave(ctx context.Context, w io.Writer, progress func(bytes int64)) error {
	r := &request{
		op: "save a snapshot", method: http.MethodGet, path: snapshotPath, header: http.Header{"Accept": {octetStream}},
		noTimeout: true, runsCallerCode: true, nodeTimeout: snapshotTimeout,
	}
	r.attemptFunc = func(ctx context.Context, n *node, timeout time.Duration) *Error {
		s, e := c.openStream(ctx, n, r, timeout, snapshotIdle, octetStream)
		if e != nil {
			return e
		}
		defer s.close()
		return c.copyStream(r, n, s, w, progress)
	}
	return c.do(ctx, r)
}

// RestoreResult is what a restore did.
type RestoreResult struct {
	// Revision is the cluster's new revision. It is greater than any before, and all earlier ones
	// are compacted.
	Revision uint64
	// Keys, Bytes and Leases are the size of the snapshot.
	Keys, Bytes, Leases uint64
	// Warning is not empty if the cluster may issue revisions and fencing tokens again that the
	// snapshot's cluster issued after the snapshot.
	Warning string
}

// SnapshotRestore replaces the whole state of the cluster with a snapshot, on all nodes in one
// step. file is read from its current position to its end, and from there again if another node is
// tried. progress is as in SnapshotSave, but is called in another goroutine.
//
// Any failure before that step leaves the state as it was. If the file is not a snapshot, or is
// damaged, the error is ErrBadRequest. The restore is not sent again if its outcome is unknown
// (ErrUnknown): the cluster may have the state of the snapshot then, or may get it yet.
//
// There is no time limit but ctx, a minute without any progress, and five minutes plus one per GiB after everything
// was sent.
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
		upload: &upload{file: file, start: start, size: end - start, progress: progress},
		decode: func(a *answer) error {
			var doc struct {
				Revision uint64  `json:"revision"`
				Keys     *uint64 `json:"keys"`
				Bytes    uint64  `json:"bytes"`
				Leases   uint64  `json:"leases"`
				Warning  string  `json:"warning"`
			}
			if err := decodeJSON(a, &doc); err != nil {
				return err
			}
			if doc.Revision == 0 || doc.Keys == nil {
				return missing("revision or keys")
			}
			result = RestoreResult{Revision: doc.Revision, Keys: *doc.Keys, Bytes: doc.Bytes, Leases: doc.Leases, Warning: doc.Warning}
			return nil
		},
	}
	// The new state does not know the client's session.
	defer c.sessions.rotate()
	if err := c.do(ctx, r); err != nil {
		return RestoreResult{}, err
	}
	c.caches.wroteKeys(All(), r.timeline, result.Revision)
	return result, nil
}

// localFailure is the error if the caller's own reader or writer fails.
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

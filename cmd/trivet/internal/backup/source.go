package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"trivet/client"
	"trivet/internal/logstream"
)

// Source is the cluster being backed up. See client.Client for the contracts.
type Source interface {
	// SnapshotSave writes a snapshot of the current state.
	SnapshotSave(ctx context.Context, w io.Writer, progress func(bytes int64)) error
	// LogSave writes log entries starting at an index.
	LogSave(ctx context.Context, fromIndex uint64, wait time.Duration, w io.Writer) error
}

var _ Source = (*client.Client)(nil)

// peek returns the header of the log stream that starts at index, and its first entry, which is zero if there is none.
// Index 0 means the next entry to be written.
func peek(ctx context.Context, source Source, index uint64) (header logstream.Header, e logstream.Entry, err error) {
	var request sync.WaitGroup
	defer request.Wait()
	in, out := io.Pipe()
	defer in.Close() // aborts the rest of the response
	request.Go(func() { out.CloseWithError(source.LogSave(ctx, index, 0, out)) })
	r, err := logstream.NewReader(in)
	if err != nil {
		return header, e, err
	}
	if e, err = r.Next(); err == io.EOF {
		err = nil
	}
	return r.Header(), e, err
}

// retryable reports whether err is a client error that is marked as retryable.
func retryable(err error) bool {
	var e *client.Error
	return errors.As(err, &e) && e.Retryable
}

// explainSource adds a remedy to an authentication or permission error from the cluster. It returns other errors
// unchanged.
func explainSource(err error) error {
	if errors.Is(err, client.ErrUnauthenticated) || errors.Is(err, client.ErrPermissionDenied) {
		return fmt.Errorf("%w: backups require an admin token (trivet token create backup --admin)", err)
	}
	return err
}

package store

import (
	"errors"
	"fmt"
	"io"
	"runtime/debug"
)

// ErrSnapshotUnloadable means that a snapshot was written without an I/O error, but that Restore would
// reject it. The cause is a bug or faulty memory.
var ErrSnapshotUnloadable = errors.New("the new snapshot failed verification")

// WriteVerified calls write, which must write one snapshot, and passes the bytes both to w and through the
// checks of Restore. It needs as much memory as VerifySnapshot. It returns ErrSnapshotUnloadable or write's
// error; after either, the caller must discard what w received.
func (s *Store) WriteVerified(w io.Writer, write func(io.Writer) error) error {
	r, checked := io.Pipe()
	verdict := make(chan error, 1)
	go func() {
		err := s.verifyOwn(r)
		r.CloseWithError(err) // fails the next write
		verdict <- err
	}()
	err := write(io.MultiWriter(checked, w))
	checked.CloseWithError(err)
	if found := <-verdict; err == nil || errors.Is(err, ErrSnapshotUnloadable) {
		return found
	}
	return err
}

// verifyOwn verifies a snapshot that this member is writing. It turns a panic of the reader into an error,
// because the same panic would otherwise crash every member.
func (s *Store) verifyOwn(r io.Reader) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%w: panic: %v\n%s", ErrSnapshotUnloadable, cause, debug.Stack())
		}
	}()
	if err := s.verifyChanged(r); err != nil {
		return fmt.Errorf("%w: %w", ErrSnapshotUnloadable, err)
	}
	return nil
}

// verifyChanged is verifyState, but does not decode the pieces that it verified in the last snapshot.
func (s *Store) verifyChanged(r io.Reader) error {
	in, err := openSnapshot(r, s.level)
	if err != nil {
		return err
	}
	defer in.close()
	in.asState = true
	var known verifiedPieces
	if last := s.snapshots.verified.Load(); last != nil {
		known = *last
	}
	pieces := in.skipPieces(known)
	if err := in.readAll(pieces.visit); err != nil {
		return in.explain(err)
	}
	s.snapshots.verified.Store(new(pieces.found))
	return nil
}

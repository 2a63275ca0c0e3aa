package backup

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"regexp"

	"github.com/klauspost/compress/zstd"

	"trivet/internal/logstream"
	"trivet/store"
)

// ErrCorrupt is returned for an object whose content differs from what was written.
var ErrCorrupt = errors.New("the object is corrupt")

// corruptError identifies a corrupt object. It matches ErrCorrupt.
type corruptError struct {
	name, where string
	cause       error
}

func (e *corruptError) Error() string { return fmt.Sprintf("%s: %v: %v", e.where, ErrCorrupt, e.cause) }
func (e *corruptError) Unwrap() error { return ErrCorrupt }

func (a *Archive) corrupt(name string, cause error) error {
	return &corruptError{name, a.where(name), cause}
}

var errChecksum = errors.New("checksum mismatch")

// decodeError classifies a failure to decode bytes that the target delivered. Anything but a missing key or a newer
// format is corruption, whichever layer noticed it.
func (a *Archive) decodeError(name string, err error) error {
	switch {
	case isNewerFormat(err):
		return fmt.Errorf("%s: %w: use the same version of trivet as the cluster", a.where(name), err)
	case lacksKey(err):
		return fmt.Errorf("%s: %w", a.where(name), err)
	}
	return a.corrupt(name, err)
}

// isNewerFormat reports whether err means that a newer version wrote the data.
func isNewerFormat(err error) bool {
	return errors.Is(err, store.ErrSnapshotVersion) || errors.Is(err, logstream.ErrVersion) || errors.Is(err, store.ErrUnknownCommand)
}

// trackedReader remembers I/O errors, so that they are not mistaken for corruption.
type trackedReader struct {
	io.Reader
	err error
}

func (r *trackedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

// readSnapshot passes a snapshot's decrypted content to decode, and classifies any failure.
func (a *Archive) readSnapshot(ctx context.Context, f Full, decode func(io.Reader) error) error {
	r, err := a.target.Open(ctx, a.path(f.name()))
	if err != nil {
		return err
	}
	defer r.Close()
	raw := &trackedReader{Reader: r}
	plain := io.Reader(raw)
	if f.Encrypted {
		plain, err = a.keys.decrypt(raw)
	}
	if err == nil {
		err = decode(bufio.NewReaderSize(plain, 1<<20))
	}
	switch {
	case err == nil:
		return nil
	case raw.err != nil:
		return raw.err
	case isNewerFormat(err), errors.Is(err, errWrongIdentity):
		// A corrupt header looks like another key or format. Only the checksum can tell them apart.
		if err := a.compareRecordedSum(ctx, f); errors.Is(err, ErrCorrupt) {
			return err
		}
	}
	return a.decodeError(f.name(), err)
}

// Ancestor returns the ID of the cluster that a snapshot's state was last recovered or restored from, or "". It reads
// only the start of the snapshot.
func (a *Archive) Ancestor(ctx context.Context, f Full) (id string, err error) {
	err = a.readSnapshot(ctx, f, func(r io.Reader) error {
		header, err := store.ReadSnapshotHeader(r)
		id = last(header.GetAncestors())
		return err
	})
	return id, err
}

// checkSnapshot checks a snapshot's integrity without loading it. A snapshot for which the key is missing is
// compared with its recorded checksum instead, and passes if no checksum was recorded.
func (a *Archive) checkSnapshot(ctx context.Context, f Full) error {
	err := a.readSnapshot(ctx, f, func(r io.Reader) error {
		_, err := store.VerifySnapshot(r)
		return err
	})
	if lacksKey(err) {
		return a.compareRecordedSum(ctx, f)
	}
	return err
}

// sumLine is the line with the snapshot's SHA-256 in a check object. It has a checksum of its own, so that a corrupt
// check cannot condemn an intact snapshot.
func sumLine(sum string) string { return fmt.Sprintf("sha256 %s %s\n", sum, sumOf([]byte(sum))) }

var sumLinePattern = regexp.MustCompile(`sha256 (\w{64}) \w{16}\n`)

// compareRecordedSum compares a snapshot with the checksum that its writer recorded, if any.
func (a *Archive) compareRecordedSum(ctx context.Context, f Full) error {
	checks, err := a.Checks(ctx)
	if err != nil {
		return err
	}
	for _, c := range checks {
		if !c.of(f) {
			continue
		}
		text, err := a.readObject(ctx, c.name(), 64<<10)
		if err != nil {
			return err
		}
		if m := sumLinePattern.FindStringSubmatch(string(text)); m != nil && m[0] == sumLine(m[1]) {
			return a.compareSum(ctx, f, m[1])
		}
	}
	return nil
}

// compareSum compares a stored snapshot with a hexadecimal SHA-256.
func (a *Archive) compareSum(ctx context.Context, f Full, want string) error {
	r, err := a.target.Open(ctx, a.path(f.name()))
	if err != nil {
		return err
	}
	defer r.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, r); err != nil {
		return err
	}
	if fmt.Sprintf("%x", sum.Sum(nil)) != want {
		return a.corrupt(f.name(), errChecksum)
	}
	return nil
}

func (a *Archive) readObject(ctx context.Context, name string, maxBytes int64) ([]byte, error) {
	r, err := a.target.Open(ctx, a.path(name))
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(io.LimitReader(r, maxBytes))
}

// maxLogObjectBytes bounds the read of a segment, which holds at most segmentBytes plus one entry.
const maxLogObjectBytes = 2 * logstream.MaxDataBytes

// readSegment returns a segment as stored, after comparing it with the checksum in its name.
func (a *Archive) readSegment(ctx context.Context, l Log) ([]byte, error) {
	content, err := a.readObject(ctx, l.name(), maxLogObjectBytes)
	if err == nil && sumOf(content) != l.Sum {
		return nil, a.corrupt(l.name(), errChecksum)
	}
	return content, err
}

// entries returns the entries l.First to l.Last. The caller owns their data.
func (a *Archive) entries(ctx context.Context, l Log) ([]logstream.Entry, error) {
	content, err := a.readSegment(ctx, l)
	if err != nil {
		return nil, err
	}
	entries, err := a.decodeSegment(l, bytes.NewReader(content))
	if err != nil {
		return nil, a.decodeError(l.name(), err)
	}
	return entries, nil
}

func (a *Archive) decodeSegment(l Log, r io.Reader) (_ []logstream.Entry, err error) {
	if l.Encrypted {
		if r, err = a.keys.decrypt(r); err != nil {
			return nil, err
		}
	}
	zr, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(32<<20))
	if err != nil {
		return nil, err
	}
	defer zr.Close()
	header, entries, err := parseStream(io.LimitReader(zr, maxLogObjectBytes))
	if err == nil && (header.First != l.First || last(entries).Index != l.Last) {
		err = errors.New("its entries do not match its name")
	}
	return entries, err
}

// parseStream reads a log stream. On failure it also returns what preceded the error.
func parseStream(in io.Reader) (header logstream.Header, entries []logstream.Entry, err error) {
	r, err := logstream.NewReader(in)
	if err != nil {
		return header, nil, err
	}
	for {
		e, err := r.Next()
		if err == io.EOF {
			return r.Header(), entries, nil
		} else if err != nil {
			return r.Header(), entries, err
		}
		e.Data = bytes.Clone(e.Data)
		entries = append(entries, e)
	}
}

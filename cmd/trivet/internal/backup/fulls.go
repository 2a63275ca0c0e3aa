package backup

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"trivet/internal/logstream"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// spooled is a snapshot that was downloaded to a temporary file.
type spooled struct {
	Full
	stateHash uint64
	// file holds the object until close, and sum is its hexadecimal SHA-256.
	file *os.File
	sum  string
}

func (t *spooled) close() {
	t.file.Close()
	os.Remove(t.file.Name())
}

// admitFunc decides whether a snapshot belongs in an archive. It runs as soon as the header arrives, concurrently with
// the download, because a busy cluster may compact the snapshot's last entry before the download completes.
type admitFunc func(context.Context, *trivetpb.SnapshotHeader) error

// Once takes one snapshot of the cluster with the given ID, stores it and reads it back. Like Run, it starts a new archive
// unless the cluster provably continues its newest one. progress may be nil.
func (a *Archiver) Once(ctx context.Context, cluster string, progress func(bytes int64)) (*Archive, Full, error) {
	var archive *Archive
	var entry logstream.Entry
	t, err := a.spool(ctx, progress, func(ctx context.Context, h *trivetpb.SnapshotHeader) (err error) {
		log := clusterLog{a.cfg.Source, cluster, h.Seed}
		entry, err = log.entry(ctx, h.Index)
		if err == nil || errors.Is(err, errUnproven) {
			archive, err = a.locate(ctx, log)
		}
		return err
	})
	if err != nil {
		return nil, Full{}, explainSource(err)
	}
	defer t.close()
	if err := archive.writeAnchor(ctx, entry); err != nil {
		return nil, Full{}, err
	}
	if err := archive.create(ctx, t.name(), t.file, t.Bytes); err != nil {
		return nil, Full{}, err
	}
	check := t.check()
	err = archive.compareSum(ctx, t.Full, t.sum)
	if check.Failed = errors.Is(err, ErrCorrupt); err == nil || check.Failed {
		err = errors.Join(err, archive.record(ctx, check, checkText(err, t.sum)))
	}
	return archive, t.Full, err
}

// admit is the admitFunc of a continuous backup.
func (s *session) admit(ctx context.Context, h *trivetpb.SnapshotHeader) error {
	if h.Seed != s.cluster.seed {
		return errOtherCluster
	}
	entry, err := s.cluster.entry(ctx, h.Index)
	if err != nil && !errors.Is(err, errUnproven) {
		return err
	}
	if err := s.cluster.continues(ctx, s.archive); err != nil {
		return err
	}
	return s.archive.writeAnchor(ctx, entry)
}

// spool downloads a snapshot to a temporary file, encrypted if configured. The caller must close it.
func (a *Archiver) spool(ctx context.Context, progress func(bytes int64), admit admitFunc) (_ *spooled, err error) {
	file, err := os.CreateTemp(a.cfg.Spool, "trivet-backup-*.part")
	if err != nil {
		return nil, fmt.Errorf("cannot create a temporary file for the snapshot (see --spool): %w", err)
	}
	t := &spooled{file: file}
	_ = os.Remove(file.Name()) // unlink now, so that a crash leaves no file; close retries on systems that cannot unlink open files
	defer func() {
		if err != nil {
			t.close()
		}
	}()
	sum := sha256.New()
	sealed, err := a.cfg.Keys.encrypt(io.MultiWriter(file, sum))
	if err != nil {
		return nil, err
	}
	header, at, err := a.download(ctx, sealed, progress, admit)
	if err != nil {
		return nil, err
	}
	if err := sealed.Close(); err != nil {
		return nil, err
	}
	t.Full = Full{Index: header.Index, Revision: header.Revision, At: at.UTC().Truncate(time.Millisecond), Encrypted: a.cfg.Keys.encrypts()}
	t.stateHash, t.sum = header.StateHash, fmt.Sprintf("%x", sum.Sum(nil))
	t.Bytes, err = file.Seek(0, io.SeekCurrent)
	return t, err
}

// download writes a snapshot to w, validating it on the fly. It returns the header and the time at which the
// header arrived.
func (a *Archiver) download(ctx context.Context, w io.Writer, progress func(int64), admit admitFunc) (header *trivetpb.SnapshotHeader, at time.Time, err error) {
	ctx, fail := context.WithCancelCause(ctx) // the first failure wins and stops the rest
	defer fail(nil)
	var tasks sync.WaitGroup
	in, out := io.Pipe()
	tasks.Go(func() {
		defer out.Close()
		if err := a.cfg.Source.SnapshotSave(ctx, io.MultiWriter(w, out), progress); err != nil {
			fail(err)
		}
	})
	var start bytes.Buffer
	if header, err = store.ReadSnapshotHeader(io.TeeReader(in, &start)); err == nil {
		at = time.Now()
		tasks.Go(func() {
			if err := admit(ctx, header); err != nil {
				fail(err)
			}
		})
		_, err = store.VerifySnapshot(bufio.NewReaderSize(io.MultiReader(&start, in), 1<<20))
	}
	if isNewerFormat(err) {
		fail(fmt.Errorf("%w: use the same version of trivet as the cluster", err))
	} else if err != nil {
		fail(fmt.Errorf("received an invalid snapshot: %w", err))
	}
	in.Close()
	tasks.Wait()
	return header, at, context.Cause(ctx)
}

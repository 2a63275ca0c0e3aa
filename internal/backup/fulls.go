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
	"slices"
	"time"

	"trivet/store"
)

// lookEvery is how often the target is asked whether the newest snapshot is still there.
const lookEvery = time.Minute

// takeFulls takes a snapshot whenever one is due, until ctx ends. The error is errOtherCluster.
func (s *session) takeFulls(ctx context.Context, fulls []Full) error {
	if len(fulls) == 0 {
		s.want()
	}
	wanted := false
	for pause := firstPause; ; {
		if !wanted {
			look := time.NewTimer(max(0, min(lookEvery, s.untilDue(fulls))))
			select {
			case <-ctx.Done():
				look.Stop()
				return nil
			case <-s.wanted:
				look.Stop()
			case <-look.C:
				if fulls, wanted = s.look(ctx, fulls); !wanted && s.untilDue(fulls) > 0 {
					continue
				}
			}
		}
		wanted = true
		f, err := s.takeFull(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, errOtherCluster):
			return err
		case err != nil:
			s.failed("no snapshot was taken", err)
			sleep(ctx, pause)
			pause = min(2*pause, mostPause)
			continue
		}
		if !s.verify(ctx, f, fulls) {
			sleep(ctx, pause)
			pause = min(2*pause, mostPause)
			continue
		}
		pause, wanted = firstPause, false
		fulls = append(fulls, f.Full)
		s.expire(ctx)
	}
}

// untilDue returns how long it is until the next snapshot is due; 0 or less if it is now.
func (s *session) untilDue(fulls []Full) time.Duration {
	if len(fulls) == 0 {
		return lookEvery // the first one is asked for by want
	}
	return s.cfg.FullEvery - time.Since(fulls[len(fulls)-1].At)
}

// look asks the target for its snapshots: another archiver may have written some, and somebody may have removed them.
func (s *session) look(ctx context.Context, known []Full) (fulls []Full, missing bool) {
	fulls, err := s.archive.Fulls(ctx)
	if err != nil {
		if ctx.Err() == nil {
			s.failed("the backup cannot be listed", err)
		}
		return known, false
	}
	if len(known) == 0 {
		return fulls, false
	}
	newest := known[len(known)-1]
	if slices.ContainsFunc(fulls, func(f Full) bool { return f.name() == newest.name() }) {
		return fulls, false
	}
	s.cfg.Logger.Error("the newest snapshot is gone from the backup: somebody has removed it, or --to leads elsewhere now; a new one is taken",
		"missing", s.archive.where(newest.name()))
	s.update(func(r *Report) { r.Failures++ })
	return fulls, true
}

// taken is a snapshot that was just taken.
type taken struct {
	Full
	seed, stateHash uint64
	sum             [sha256.Size]byte // of the object
	// file has the object until close.
	file *os.File
}

func (t *taken) close() {
	t.file.Close()
	os.Remove(t.file.Name())
}

// take takes a snapshot into a file, encrypted if the backup is. The caller closes it.
func (a *Archiver) take(ctx context.Context, progress func(bytes int64)) (_ *taken, err error) {
	file, err := os.CreateTemp(a.cfg.Spool, "trivet-backup-*.part")
	if err != nil {
		return nil, fmt.Errorf("a snapshot on its way needs a file (--spool): %w", err)
	}
	t := &taken{file: file}
	_ = os.Remove(file.Name()) // a crash leaves nothing; where an open file cannot be removed, close does it
	defer func() {
		if err != nil {
			t.close()
		}
	}()
	sum := sha256.New()
	info, at, err := a.receive(ctx, io.MultiWriter(file, sum), progress)
	if err != nil {
		return nil, err
	}
	size, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil, err
	}
	t.Full = Full{Index: info.Header.Index, Revision: info.Header.Revision, At: at.UTC().Truncate(time.Millisecond),
		Encrypted: a.cfg.Keys.encrypts(), Bytes: size}
	t.seed, t.stateHash = info.Header.Seed, info.Header.StateHash
	sum.Sum(t.sum[:0])
	return t, nil
}

// takeFull takes a snapshot and writes it to the target.
func (s *session) takeFull(ctx context.Context) (*taken, error) {
	t, err := s.take(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer t.close()
	if t.seed != s.header.Seed {
		return nil, errOtherCluster
	}
	// The file is kept until the target takes it: the members are not asked for the whole state again and again.
	for pause := firstPause; ; pause = min(2*pause, mostPause) {
		err := s.archive.create(ctx, t.name(), t.file, t.Bytes)
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return nil, err
		}
		s.failed("a snapshot cannot be written", err)
		sleep(ctx, pause)
	}
	s.cfg.Logger.Info("took a snapshot", "revision", t.Revision, "index", t.Index, "bytes", t.Bytes)
	s.update(func(r *Report) { r.Full, r.FullBytes, r.Bytes = t.At, t.Bytes, r.Bytes+uint64(t.Bytes) })
	return t, nil
}

// Once takes one snapshot of the cluster with this id, writes it to the target, and reads it back. It returns the
// archive that has it. progress may be nil.
func (a *Archiver) Once(ctx context.Context, cluster string, progress func(bytes int64)) (*Archive, Full, error) {
	t, err := a.take(ctx, progress)
	if err != nil {
		return nil, Full{}, explainSource(err)
	}
	defer t.close()
	archive := &Archive{folderOf(cluster, t.seed), a.cfg.Target, a.cfg.Keys}
	if fulls, err := archive.Fulls(ctx); err != nil {
		return nil, Full{}, err
	} else if err := archive.checkEncryption(fulls); err != nil {
		return nil, Full{}, err
	}
	if err := archive.create(ctx, t.name(), t.file, t.Bytes); err != nil {
		return nil, Full{}, err
	}
	if err := archive.readBack(ctx, t); err != nil {
		return nil, Full{}, err
	}
	return archive, t.Full, archive.record(ctx, Check{Index: t.Index, Revision: t.Revision, At: t.At, Base: t.Index}, nil)
}

// receive writes the cluster's state to w, encrypted if the backup is, and verifies it as it passes. It returns when the
// state was that.
func (a *Archiver) receive(ctx context.Context, w io.Writer, progress func(int64)) (info *store.SnapshotInfo, at time.Time, err error) {
	sealed, err := a.cfg.Keys.encrypt(w)
	if err != nil {
		return nil, at, err
	}
	r, plain := io.Pipe()
	verified := make(chan error, 1)
	go func() {
		var err error
		info, err = store.VerifySnapshot(bufio.NewReaderSize(r, 1<<20))
		r.CloseWithError(err) // the sender need not go on
		verified <- err
	}()
	err = a.cfg.Source.SnapshotSave(ctx, io.MultiWriter(sealed, plain), func(bytes int64) {
		if at.IsZero() {
			at = time.Now()
		}
		if progress != nil {
			progress(bytes)
		}
	})
	plain.CloseWithError(err)
	bad := <-verified
	switch {
	case bad != nil && newer(bad):
		return nil, at, fmt.Errorf("%w: install the cluster's version of trivet here too", bad)
	case err != nil:
		return nil, at, err
	case bad != nil:
		return nil, at, fmt.Errorf("what was received is no whole snapshot: %w", bad)
	}
	return info, at, sealed.Close()
}

// readBack checks that the target has a snapshot as it was written.
func (a *Archive) readBack(ctx context.Context, t *taken) error {
	r, err := a.target.Open(ctx, a.Folder+"/"+t.name())
	if err != nil {
		return err
	}
	defer r.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, r); err != nil {
		return err
	}
	if !bytes.Equal(sum.Sum(nil), t.sum[:]) {
		return fmt.Errorf("%s: %w: what is read back is not what was written", a.where(t.name()), ErrDamaged)
	}
	return nil
}

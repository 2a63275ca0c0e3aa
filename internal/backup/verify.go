package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"slices"

	"trivet/internal/backup/target"
	"trivet/internal/logstream"
)

// ErrDiffers is the error if the log does not lead from one snapshot to the next.
var ErrDiffers = errors.New("the log between two snapshots does not lead from the one to the other")

// verify reads a new snapshot back, and replays the log since the one before: its outcome must be the new one. The
// outcome is recorded in the archive. It returns false if the new one is of no use.
func (s *session) verify(ctx context.Context, t *taken, before []Full) bool {
	check := Check{Index: t.Index, Revision: t.Revision, At: t.At, Base: t.Index}
	err := s.archive.readBack(ctx, t)
	whole := !errors.Is(err, ErrDamaged)
	if err == nil && s.cfg.Replay && s.archive.keys.canRead() && len(before) > 0 {
		if err = s.await(ctx, t.Index); err == nil {
			check.Base, err = s.archive.replayBetween(ctx, before[len(before)-1], t.Full, t.stateHash)
		}
		if errors.Is(err, target.ErrMissing) {
			s.cfg.Logger.Warn("the new snapshot is whole; nothing was replayed, because somebody has removed what came before", "error", err)
			check.Base, err = t.Index, nil
		}
	}
	switch {
	case ctx.Err() != nil:
		return whole
	case !whole:
		check.Failed = true
		s.cfg.Logger.Error("THE BACKUP IS NOT GOOD: the new snapshot was damaged on its way; another one is taken", "error", err)
		s.update(func(r *Report) { r.FailedChecks++ })
	case errors.Is(err, ErrDiffers), errors.Is(err, ErrDamaged):
		check.Failed = true
		s.cfg.Logger.Error("THE BACKUP IS NOT GOOD: moments before the newest snapshot may be lost", "error", err)
		s.update(func(r *Report) { r.FailedChecks++ })
	case err != nil:
		s.failed("a snapshot could not be verified", err)
		return true // the next one is
	default:
		s.cfg.Logger.Info("verified the snapshot", "revision", t.Revision, "replayed_entries", t.Index-check.Base)
	}
	if err := s.archive.record(ctx, check, err); err != nil {
		s.failed("what came of verifying a snapshot cannot be written", err)
	} else if !check.Failed {
		s.update(func(r *Report) { r.Verified = t.At })
	}
	return whole
}

// record writes down what came of a check.
func (a *Archive) record(ctx context.Context, c Check, err error) error {
	text := []byte("verified\n")
	if c.Failed {
		text = []byte(err.Error() + "\n")
	}
	return a.create(ctx, c.name(), bytes.NewReader(text), int64(len(text)))
}

// replayBetween replays the log from one snapshot to another, and returns the index from which it did: that of the second
// one if there is a gap between them. The error is ErrDiffers if the outcome has another state hash, ErrDamaged, or
// the target's.
func (a *Archive) replayBetween(ctx context.Context, from, to Full, stateHash uint64) (base uint64, err error) {
	logs, err := a.Logs(ctx, from.Index)
	if err != nil {
		return from.Index, err
	}
	chosen, through := cover(logs, from.Index+1, to.Index)
	if through < to.Index {
		return to.Index, nil
	}
	defer debug.FreeOSMemory() // the state is as large as the cluster's
	p, err := a.load(ctx, from)
	if err != nil {
		return from.Index, err
	}
	for _, l := range chosen {
		_, err := a.walk(ctx, l, p.state.Index(), func(e logstream.Entry) (bool, error) {
			if e.Index > to.Index {
				return false, nil
			}
			return true, errors.Join(ctx.Err(), p.apply(e))
		})
		if err != nil {
			return from.Index, err
		}
	}
	if got := p.state.Stats(); got.Index != to.Index || got.Hash != stateHash {
		return from.Index, fmt.Errorf("%w: from %s on, it leads to the state %016x at entry %d, and %s has %016x",
			ErrDiffers, a.where(from.name()), got.Hash, got.Index, a.where(to.name()), stateHash)
	}
	return from.Index, nil
}

// Verify reads a snapshot, and replays the log from the one before it. It is for a machine that has the key of an
// encrypted backup, or the memory, which the archiver lacks. The outcome is recorded in the archive. The error is why
// the backup is not good, or could not be verified.
func (a *Archive) Verify(ctx context.Context, f Full, fulls []Full) (Check, error) {
	check := Check{Index: f.Index, Revision: f.Revision, At: f.At, Base: f.Index}
	p, err := a.load(ctx, f)
	if err == nil {
		hash := p.state.Stats().Hash
		p = nil
		if i := slices.IndexFunc(fulls, func(o Full) bool { return o.name() == f.name() }); i > 0 {
			check.Base, err = a.replayBetween(ctx, fulls[i-1], f, hash)
		}
	}
	check.Failed = errors.Is(err, ErrDiffers) || errors.Is(err, ErrDamaged)
	if err != nil && !check.Failed {
		return check, err
	}
	return check, errors.Join(err, a.record(ctx, check, err))
}

// VerifyEnd restores the last state, and keeps nothing of it. So it reads the log after the newest snapshot, which
// Verify does not. The error is why that state cannot be restored, or that the archive has later entries behind a gap.
func (a *Archive) VerifyEnd(ctx context.Context) (Restored, error) {
	r, err := a.Restore(ctx, Moment{}, io.Discard, nil)
	if err == nil && r.Gap {
		err = fmt.Errorf("%s lacks log entry %d, so nothing after revision %d can be restored: take a new snapshot with trivet backup --to",
			a.where(logFolder), r.Index+1, r.Revision)
	}
	return r, err
}

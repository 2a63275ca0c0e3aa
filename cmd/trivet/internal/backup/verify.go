package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime/debug"
	"slices"

	"trivet/cmd/trivet/internal/backup/target"
)

// ErrDiffers is returned if intact objects contradict each other, as when the log does not reproduce the next snapshot.
var ErrDiffers = errors.New("the archive is inconsistent")

// isLoss reports whether err shows that archived data is lost, as opposed to inaccessible for now.
func isLoss(err error) bool {
	return errors.Is(err, ErrCorrupt) || errors.Is(err, ErrDiffers) || errors.Is(err, errMissingEntry) || errors.Is(err, target.ErrMissing)
}

// Verifier verifies an archive. Only Save writes to the target. It is not safe for concurrent use.
type Verifier struct {
	archive *Archive
	// replay is false if only the checksums of the log are compared.
	replay bool
	// gaplessFrom is an index from which the log must be complete: a gap after a snapshot at or beyond it is a
	// loss.
	gaplessFrom uint64
	// checks and corrupt hold the results for Save: the text of each check, and the names of corrupt segments.
	checks  map[Check][]byte
	corrupt []string
}

// Verifier returns a Verifier that replays the log, which needs the decryption key and as much memory as a member.
func (a *Archive) Verifier() *Verifier {
	return &Verifier{archive: a, replay: true, gaplessFrom: math.MaxUint64, checks: map[Check][]byte{}}
}

// Verification is the result of verifying a snapshot.
type Verification struct {
	Check
	// Gap is true if the log since the previous snapshot is incomplete and nothing shows that it was ever archived.
	Gap bool
}

// Snapshot loads f, and checks that replaying the log from the previous snapshot yields the same state.
func (v *Verifier) Snapshot(ctx context.Context, f Full) (Verification, error) {
	p, err := v.archive.load(ctx, f)
	if err != nil {
		v.noteCorrupt(err)
		return Verification{}, err
	}
	result, err := v.logBefore(ctx, f, p.state.Stats().Hash)
	if err == nil || result.Failed {
		v.note(result.Check, err, "")
	}
	return result, err
}

// Latest restores the latest state and discards it. This covers the log after the newest snapshot.
func (v *Verifier) Latest(ctx context.Context) (Restored, error) {
	r, err := v.archive.Restore(ctx, Moment{}, io.Discard, nil)
	v.noteCorrupt(r.Skipped...)
	return r, err
}

// logBefore verifies the log between the previous intact snapshot and f. A corrupt earlier snapshot is an error, but is
// recorded against that snapshot and does not fail f's check.
func (v *Verifier) logBefore(ctx context.Context, f Full, stateHash uint64) (result Verification, earlier error) {
	defer debug.FreeOSMemory() // the replayed state is as large as the cluster's
	result.Check = f.check()
	c, err := v.archive.listSnapshots(ctx)
	if err != nil {
		return result, err
	}
	for _, base := range slices.Backward(c.usable()) {
		if base.name() >= f.name() {
			continue
		}
		r, err := v.archive.readLog(ctx, base.Index, f.Index)
		if err != nil {
			return result, errors.Join(earlier, err)
		}
		if _, through := cover(r.logs, base.Index+1, f.Index); through < f.Index && base.Index < v.gaplessFrom && !hadLog(base, f, c.checks) {
			result.Gap = true
			break
		}
		var p *replayer
		if v.replay {
			p, err = v.archive.load(ctx, base)
		} else {
			err = v.archive.checkSnapshot(ctx, base)
		}
		if isLoss(err) {
			v.noteCorrupt(err)
			earlier = errors.Join(earlier, err)
			continue
		} else if err == nil {
			err = v.readAll(ctx, r, p)
		}
		if err == nil && v.replay && p.state.Stats().Hash != stateHash {
			err = fmt.Errorf("%w: replaying the log from %s yields state hash %016x, but %s has %016x",
				ErrDiffers, v.archive.Where(base), p.state.Stats().Hash, v.archive.Where(f), stateHash)
		}
		if result.Failed = isLoss(err); result.Failed || err == nil && v.replay {
			result.Base = base.Index
		}
		return result, errors.Join(earlier, err)
	}
	return result, earlier
}

// readAll applies all of r to p, or only compares checksums if p is nil.
func (v *Verifier) readAll(ctx context.Context, r *logReader, p *replayer) error {
	if p == nil {
		r.checkSums(ctx)
	} else {
		for e := range r.all(ctx) {
			if err := p.apply(e); err != nil {
				return err
			}
		}
	}
	v.noteCorrupt(r.skipped...)
	if ctx.Err() == nil && r.through < r.upTo {
		return r.stopReason()
	}
	return ctx.Err()
}

// note remembers a check for Save. sum is the snapshot's SHA-256, if known.
func (v *Verifier) note(c Check, failure error, sum string) {
	if !c.Failed {
		failure = nil
	}
	v.checks[c] = checkText(failure, sum)
}

// noteCorrupt remembers for Save which objects the errors identify as corrupt.
func (v *Verifier) noteCorrupt(errs ...error) {
	for _, err := range errs {
		var corrupt *corruptError
		if !errors.As(err, &corrupt) {
			continue
		}
		if f, ok := parseFull(corrupt.name); ok {
			c := f.check()
			c.Failed = true
			v.note(c, err, "")
		} else {
			v.corrupt = append(v.corrupt, corrupt.name)
		}
	}
}

// Save records the results in the archive, where listings, retention and running archivers see them. It is idempotent.
func (v *Verifier) Save(ctx context.Context) error {
	for _, name := range v.corrupt {
		if err := v.archive.write(ctx, corruptDir+name, nil); err != nil {
			return err
		}
	}
	for c, text := range v.checks {
		if err := v.archive.record(ctx, c, text); err != nil {
			return err
		}
	}
	return nil
}

// record stores a check.
func (a *Archive) record(ctx context.Context, c Check, text []byte) error {
	return a.write(ctx, c.name(), text)
}

// checkText returns the content of a check object.
func checkText(failure error, sum string) []byte {
	text := "verified\n"
	if failure != nil {
		text = failure.Error() + "\n"
	}
	if sum != "" {
		text += sumLine(sum)
	}
	return []byte(text)
}

package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

var errNoRecipient = errors.New("--age-recipient is missing: specify it, or use a different --to for an unencrypted backup")

// checkEncryption keeps an archiver without recipients out of a target that has an encrypted archive. The archives of
// all clusters count, because any of them may be restored into this cluster later.
func (a *Archiver) checkEncryption(ctx context.Context) error {
	if a.cfg.Keys.encrypts() {
		return nil
	}
	all, err := directories(ctx, a.cfg.Target, a.cfg.Keys)
	if err != nil {
		return err
	}
	for _, archive := range all {
		switch encrypted, err := archive.encrypted(ctx); {
		case encrypted:
			return fmt.Errorf("%s is encrypted, and %w", archive.where(""), errNoRecipient)
		case err != nil && clusterName.MatchString(archive.generation().cluster): // unlike a directory such as lost+found
			return fmt.Errorf("cannot tell whether %s is encrypted, so make it readable or use a different --to: %w", archive.where(""), err)
		}
	}
	return nil
}

// encrypted reports whether the archive has an encrypted snapshot or, if it has no snapshot, an encrypted segment.
func (a *Archive) encrypted(ctx context.Context) (bool, error) {
	fulls, err := a.Fulls(ctx)
	if err != nil || len(fulls) > 0 {
		return slices.ContainsFunc(fulls, func(f Full) bool { return f.Encrypted }), err
	}
	logs, err := a.Logs(ctx, 0)
	return slices.ContainsFunc(logs, func(l Log) bool { return l.Encrypted }), err
}

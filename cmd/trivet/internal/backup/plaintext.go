package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"trivet/internal/trivetpb"
)

var errNoRecipient = errors.New("--age-recipient is missing: specify it, or use a different --to for an unencrypted backup")

// checkEncryption keeps an archiver without recipients from continuing an encrypted backup. The cluster's newest
// snapshot decides or, if it has none, that of its most recent ancestor that has one. Any other encrypted backup in the
// target causes only a warning, because unrelated clusters may share a target. snapshot is as for locate.
func (a *Archiver) checkEncryption(ctx context.Context, c clusterLog, snapshot *trivetpb.SnapshotHeader) error {
	if a.cfg.Keys.encrypts() {
		return nil
	}
	all, err := directories(ctx, a.cfg.Target, a.cfg.Keys)
	if err != nil {
		return err
	}
	own := archiveName(c.id, c.seed)
	seen := map[string]bool{} // the clusters whose newest snapshot has been found
	var encrypted, plain []*Archive
	for _, archive := range slices.Backward(all) {
		cluster := archive.generation().cluster
		if seen[cluster] {
			continue
		}
		fulls, err := archive.Fulls(ctx)
		seen[cluster] = len(fulls) > 0
		switch {
		case err != nil && cluster == own:
			return err
		case err != nil && clusterName.MatchString(cluster):
			a.cfg.Logger.Warn("this backup is not encrypted, and cannot tell whether another backup in the target is", "archive", archive.Name, "error", err)
		case last(fulls).Encrypted && cluster == own:
			return fmt.Errorf("%s is encrypted, and %w", archive.where(""), errNoRecipient)
		case last(fulls).Encrypted:
			encrypted = append(encrypted, archive)
		case len(fulls) > 0:
			plain = append(plain, archive)
		}
	}
	if len(encrypted) == 0 {
		return nil
	}
	if !seen[own] {
		if snapshot == nil {
			if snapshot, err = peekSnapshot(ctx, a.cfg.Source); err != nil {
				return err
			}
		}
		for _, id := range slices.Backward(snapshot.Ancestors) {
			ofAncestor := func(archive *Archive) bool { return archive.generation().isOf(id) }
			if i := slices.IndexFunc(encrypted, ofAncestor); i >= 0 {
				return fmt.Errorf("this cluster was recovered or restored from the one in %s, which is encrypted, and %w", encrypted[i].where(""), errNoRecipient)
			}
			if slices.ContainsFunc(plain, ofAncestor) {
				break
			}
		}
	}
	a.cfg.Logger.Warn("this backup is not encrypted, but another backup in the target is: specify --age-recipient unless that is intended", "archive", encrypted[0].Name)
	return nil
}

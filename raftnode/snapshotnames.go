package raftnode

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"trivet/internal/mutant"
)

// A snapshot's meta.json has no checksum, and much rests on its term and index: raft takes the snapshot with the greatest for the newest, and log
// entries are deleted by them. The name of the snapshot's folder has both too, so that damage to them is found before anything is done.

// snapshotName is the name that raft gives to a snapshot's folder: term, index and the time in milliseconds, with hyphens between them.
type snapshotName struct {
	term, index uint64
	folder      string
}

// snapshotNames returns those of the whole snapshots in where, newest first by raft's order. It leaves out other folders, such as somebody's copy.
func snapshotNames(where string) ([]snapshotName, error) {
	entries, err := os.ReadDir(where)
	if err != nil {
		return nil, err
	}
	const format = "%d-%d-%d"
	var names []snapshotName
	for _, e := range entries {
		n, at := snapshotName{folder: e.Name()}, int64(0)
		_, err := fmt.Sscanf(n.folder, format, &n.term, &n.index, &at)
		if err == nil && e.IsDir() && n.folder == fmt.Sprintf(format, n.term, n.index, at) {
			names = append(names, n)
		}
	}
	slices.SortFunc(names, func(a, b snapshotName) int {
		return cmp.Or(cmp.Compare(b.term, a.term), cmp.Compare(b.index, a.index), cmp.Compare(b.folder, a.folder))
	})
	return names, nil
}

// checkNewestSnapshot fails unless the first of metas, which are raft's list of the snapshots in where, is the newest by its name too.
func checkNewestSnapshot(where string, metas []*raft.SnapshotMeta) error {
	names, err := snapshotNames(where)
	if err != nil || len(names) == 0 || mutant.On("snapshot-misnamed") {
		return err
	}
	if len(metas) == 0 {
		return fmt.Errorf("snapshot %s: its meta.json cannot be read", filepath.Join(where, names[0].folder))
	}
	chosen := snapshotName{metas[0].Term, metas[0].Index, metas[0].ID}
	switch {
	case chosen == names[0]:
		return nil
	case slices.Contains(names, chosen): // an older one, which is sound
		return fmt.Errorf("snapshot %s: it is the newest by its name, but not by its meta.json", filepath.Join(where, names[0].folder))
	}
	return fmt.Errorf("snapshot %s: its meta.json speaks of term %d and entry %d, and no folder of that name does", filepath.Join(where, chosen.folder), chosen.term, chosen.index)
}

package snapshotdir

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
)

const (
	nameFormat = "%d-%d-%d"
	// unfinished is the suffix of a snapshot directory that is being written.
	unfinished = ".tmp"
)

// unfinishedName matches an unfinished snapshot or the file of Open's write test, but not an operator's file
// with the same suffix.
var unfinishedName = regexp.MustCompile(`^\d+(-\d+-\d+)?\.tmp$`)

// name is a snapshot's parsed directory name, which is also its ID in raft.
type name struct {
	term, index uint64 // term and index of the snapshot's last entry
	millis      uint64 // approximate creation time, in Unix milliseconds
}

func (n name) String() string { return fmt.Sprintf(nameFormat, n.term, n.index, n.millis) }

func parseName(dirPath string) (n name, ok bool) {
	_, err := fmt.Sscanf(dirPath, nameFormat, &n.term, &n.index, &n.millis)
	return n, err == nil && dirPath == n.String()
}

// compare returns a positive number if n is newer than o.
func (n name) compare(o name) int {
	return cmp.Or(cmp.Compare(n.term, o.term), cmp.Compare(n.index, o.index), cmp.Compare(n.millis, o.millis))
}

// names lists the complete snapshots, newest first. It ignores other directories, such as an operator's copy.
func (d *Dir) names() ([]name, error) {
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return nil, err
	}
	var names []name
	for _, e := range entries {
		if n, ok := parseName(e.Name()); ok && e.IsDir() {
			names = append(names, n)
		}
	}
	slices.SortFunc(names, func(a, b name) int { return b.compare(a) })
	return names, nil
}

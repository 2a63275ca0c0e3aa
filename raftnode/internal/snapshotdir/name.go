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
	// unfinished ends the name of a folder that is being written.
	unfinished = ".tmp"
)

// unfinishedName matches an unfinished snapshot or the probe of Open, but not an operator's file with that suffix.
var unfinishedName = regexp.MustCompile(`^\d+(-\d+-\d+)?\.tmp$`)

// name is that of a snapshot's folder, and its id for raft.
type name struct {
	term, index uint64 // of its last entry
	millis      uint64 // about when it was begun, in Unix time
}

func (n name) String() string { return fmt.Sprintf(nameFormat, n.term, n.index, n.millis) }

func parseName(dirPath string) (n name, ok bool) {
	_, err := fmt.Sscanf(dirPath, nameFormat, &n.term, &n.index, &n.millis)
	return n, err == nil && dirPath == n.String()
}

// compare is positive if n is the newer one.
func (n name) compare(o name) int {
	return cmp.Or(cmp.Compare(n.term, o.term), cmp.Compare(n.index, o.index), cmp.Compare(n.millis, o.millis))
}

// names returns those of the whole snapshots, newest first. It leaves out other folders, such as somebody's copy.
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

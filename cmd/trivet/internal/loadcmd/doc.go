// Package loadcmd implements the commands that move keys in bulk: load, which also compares and syncs, and export.
//
// A load has two passes. The first (check.go, scan.go) validates the whole input, and returns a checkedInput. The
// second pass only reads that value, and is one of these:
//
//   - A plain load writes the rows (write.go, existing.go), and then the jobs among them (jobs.go, payload.go).
//   - --compare merges the rows with the cluster's keys (compare.go).
//   - --sync compares, and then applies the differences (sync.go, syncwrite.go, syncunique.go).
//
// Each pass keeps its own counts. The passes share a fileLoad, which does not change once they have begun.
package loadcmd

// Package migratecmd implements trivet migrate, which moves keys from or to a running etcd. Package etcdcopy does the
// copying. This package connects to both clusters, and fails unless a watch that resumes at one of the source's
// revisions is told to resynchronize, or the user has waived that.
package migratecmd

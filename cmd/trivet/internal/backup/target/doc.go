// Package target stores backup objects in a directory or an S3-compatible bucket.
//
// Objects are created atomically and never overwritten. Several archivers can therefore share a target, and an
// interrupted upload leaves nothing that looks like a backup.
//
// target.go defines the interface, and directory.go and s3.go implement it. Both pass the same tests (target_test.go).
// The S3 tests use a mock, and also a real server if TRIVET_TEST_VERSITYGW names its binary.
package target

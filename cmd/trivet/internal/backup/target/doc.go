// Package target stores backup objects in a directory or an S3-compatible bucket.
//
// Objects are created atomically and never overwritten. Several archivers can therefore share a target, and an
// interrupted upload leaves nothing that looks like a backup.
//
// target.go defines the interface, and directory.go and s3.go implement it. Both pass the same tests (target_test.go).
// credentials.go finds the credentials of a bucket. It uses a role only if the environment names one, and never the
// instance metadata service. The S3 tests use mocks on loopback, and also a real server if TRIVET_TEST_VERSITYGW
// names its binary.
package target

// Package rowfile converts the rows of a table export into JSON documents with keys. It reads CSV, PostgreSQL's
// COPY format, JSON Lines and JSON arrays, and holds one row in memory at a time. A Writer converts documents
// back into rows. Without a key template, the file is a list of keys and values.
//
// The package detects a file's format, but does not guess what a value means. A CSV column is text unless it is
// given a type, and a value with two possible meanings, such as 01/02/2026 or 1,234, is an error that names the
// flag of trivet load which resolves it.
package rowfile

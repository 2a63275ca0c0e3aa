// Package logqueue keeps a blocked, slow or broken log output from stopping the process.
//
// Only a background goroutine writes to the output, from a bounded queue. Lines that do not fit or cannot be
// written are counted, and a notice follows once the output works again. Audit records have space of their own.
//
// A plain queue would lose the lines that matter most: a panic in any goroutine, including a library's, ends
// the process without a flush. So a caller that finds the output idle lets the write finish first. Except in
// Confirm and Flush, callers together wait for about 20 ms per second at most, and not at all while an earlier
// write is outstanding.
package logqueue

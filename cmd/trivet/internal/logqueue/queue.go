package logqueue

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

const (
	// maxBytes limits the size of the queued lines of each class. A line is accepted while the queue is below
	// the limit, even if it then exceeds it.
	maxBytes = 1 << 20
	// maxAuditBytes replaces maxBytes for the writer that Audit returns, whose callers have nowhere else to write.
	// The records of a single request can exceed maxBytes, so even a healthy output would lose those that follow.
	maxAuditBytes = 16 << 20
	// waitPerSecond limits the total time per second that callers of Write wait for their lines to be written.
	waitPerSecond = 20 * time.Millisecond
	// flushTimeout limits how long a blocked output delays the exit.
	flushTimeout = 2 * time.Second
)

var (
	errBlocked = errors.New("the output is blocked")
	errFull    = errors.New("the output is blocked, and its queue is full")
)

type class int

const (
	ordinary class = iota
	audit
	final
	classes
)

type line struct {
	text    []byte
	class   class
	written chan error // capacity 1
}

// Notice returns the line that reports drops since the previous notice.
type Notice func(lines, auditRecords uint64) []byte

// Queue writes lines to an output, in order. It is safe for concurrent use.
type Queue struct {
	out  io.Writer
	torn bool // the last write ended in the middle of a line; only drain uses it

	mu                sync.Mutex // never held during a write
	notice            Notice
	pending           []line
	bytes             [classes]int
	dropped, reported [classes]uint64
	// working is set if the last write succeeded, and no call of Confirm has timed out since.
	working bool
	// drained is nil while the output is idle. Otherwise the drain goroutine is running, and closes the channel
	// when it exits.
	drained chan struct{}
	// waited is the total time that callers have waited in the one-second period that starts at window.
	window time.Time
	waited time.Duration
}

// New returns a queue for out. It has a goroutine only while lines are outstanding.
func New(out io.Writer) *Queue {
	return &Queue{out: out, notice: func(lines, _ uint64) []byte {
		return fmt.Appendf(nil, "trivet: dropped %d lines while the output was blocked or failing\n", lines)
	}}
}

// Unwrap returns the output behind w if that is a Queue, and otherwise w.
func Unwrap(w io.Writer) io.Writer {
	if q, ok := w.(*Queue); ok {
		return q.out
	}
	return w
}

// SetNotice replaces the default notice, which is plain text.
func (q *Queue) SetNotice(n Notice) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.notice = n
}

// Dropped returns how many ordinary lines and audit records did not fit or could not be written.
func (q *Queue) Dropped() (lines, auditRecords uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped[ordinary], q.dropped[audit]
}

// AuditUnreported reports whether an audit record is still queued, or was dropped without a notice in the
// output.
func (q *Queue) AuditUnreported() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes[audit] > 0 || q.dropped[audit] > q.reported[audit]
}

// Write queues or drops p. It never fails.
func (q *Queue) Write(p []byte) (int, error) { return q.write(p, ordinary, maxBytes) }

// Audit returns a writer for audit records, which other lines cannot crowd out.
func (q *Queue) Audit() io.Writer { return auditWriter{q} }

type auditWriter struct{ q *Queue }

func (w auditWriter) Write(p []byte) (int, error) { return w.q.write(p, audit, maxAuditBytes) }

func (q *Queue) write(p []byte, c class, limitBytes int) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if written, err := q.add(p, c, limitBytes); err == nil {
		began := time.Now()
		if left := q.spend(0); left > 0 {
			_ = await(written, left) // drain counts a failed write as dropped
			q.spend(time.Since(began))
		}
	}
	return len(p), nil
}

// spend records a caller's wait, and returns what is left of waitPerSecond.
func (q *Queue) spend(d time.Duration) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if time.Since(q.window) >= time.Second {
		q.window, q.waited = time.Now(), 0
	}
	q.waited += d
	return waitPerSecond - q.waited
}

// Confirm queues an audit record, and returns nil if it is written within the timeout. It fails at once
// if an earlier line is outstanding, unless the output is working: callers that never waited could keep a slow
// output from catching up. After a failure, the record may still be written.
func (q *Queue) Confirm(record []byte, timeout time.Duration) error {
	written, err := q.add(record, audit, maxBytes)
	q.mu.Lock()
	catchingUp := errors.Is(err, errBlocked) && q.working
	q.mu.Unlock()
	if err != nil && !catchingUp {
		return err
	}
	if err = await(written, timeout); err != nil {
		q.mu.Lock()
		q.working = false
		q.mu.Unlock()
	}
	return err
}

func await(written <-chan error, timeout time.Duration) error {
	select {
	case err := <-written:
		return err
	case <-time.After(timeout):
		return errBlocked
	}
}

// Flush queues last, which may be empty, even if the queue is full. It then waits until everything is
// written, but for two seconds at most: a blocked write cannot be canceled, and is abandoned.
func (q *Queue) Flush(last string) {
	if last != "" {
		_, _ = q.add([]byte(last), final, maxBytes) // the wait for drained below covers this line
	}
	q.mu.Lock()
	drained := q.drained
	q.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(flushTimeout):
	}
}

// add queues a copy of p. It returns a channel for the result of the write, with errBlocked if p was queued
// behind other output. If p was dropped, it returns only errFull.
func (q *Queue) add(p []byte, c class, limitBytes int) (<-chan error, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes[c] >= limitBytes {
		q.dropped[c] += countLines(p)
		return nil, errFull
	}
	q.bytes[c] += len(p)
	l := line{bytes.Clone(p), c, make(chan error, 1)}
	q.pending = append(q.pending, l)
	if q.drained != nil {
		return l.written, errBlocked
	}
	q.drained = make(chan struct{})
	go q.drain()
	return l.written, nil
}

func countLines(p []byte) uint64 { return uint64(bytes.Count(p, []byte("\n"))) }

// drain writes until nothing is pending. It holds mu from the last result until the output is marked idle,
// so a caller's next line never finds its previous one outstanding.
func (q *Queue) drain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.pending) > 0 {
		batch := q.pending
		q.pending = nil
		q.report()
		for _, l := range batch {
			err := q.output(l.text)
			if q.bytes[l.class] -= len(l.text); err != nil {
				q.dropped[l.class] += countLines(l.text)
			}
			q.working = err == nil
			l.written <- err
		}
		q.report()
	}
	close(q.drained)
	q.drained = nil
}

// report writes a notice if there are unreported drops. The caller must hold mu.
func (q *Queue) report() {
	dropped := q.dropped
	lines, records := dropped[ordinary]-q.reported[ordinary], dropped[audit]-q.reported[audit]
	if lines+records > 0 && q.output(q.notice(lines, records)) == nil {
		q.reported = dropped
	}
}

// output writes p. The caller must hold mu, which is released during the write.
func (q *Queue) output(p []byte) error {
	q.mu.Unlock()
	defer q.mu.Lock()
	if q.torn {
		p = append([]byte("\n"), p...)
	}
	n, err := q.out.Write(p)
	if n > 0 {
		q.torn = err != nil && p[n-1] != '\n'
	}
	return err
}

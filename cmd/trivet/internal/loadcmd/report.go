package loadcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
)

// readCounts counts the rows that the first pass leaves out, or that need attention.
type readCounts struct {
	outside, withLease, bad int64
	expired, padded         lineCount
}

// writeCounts counts the rows of a plain load by the outcome of their writes, which are concurrent.
type writeCounts struct {
	loaded, kept, differing, ofPool, ofKnownJobs, ofBusyGroups, ofRejectedJobs, revived, rejected atomic.Int64
	// unknown counts the writes whose outcome is unknown.
	unknown atomic.Int64
}

// lineCount counts occurrences and remembers the line of the first.
type lineCount struct {
	n     int64
	first int
}

func (c *lineCount) add(line int) { c.n, c.first = c.n+1, min(cmp.Or(c.first, line), line) }

// remarks returns a line for each kind of row that was left out or needs attention.
func remarks(read readCounts, written *writeCounts) string {
	var text strings.Builder
	for _, left := range []struct {
		keys int64
		why  string
	}{
		{written.kept.Load(), "already exist"},
		{written.differing.Load(), "have another value or expiry in the cluster"},
		{written.ofKnownJobs.Load(), "would change the state of jobs that the cluster already has"},
		{written.ofBusyGroups.Load(), "would let a job run beside another of its group; it waits for its turn instead"},
		{read.outside, "do not begin with --prefix"},
		{read.withLease, "had a lease (--leased loads them as permanent keys)"},
		{written.ofPool.Load(), "are managed by pools"},
		{read.expired.n, fmt.Sprintf("have expired, first in line %d", read.expired.first)},
		{read.bad, "are invalid or duplicate"},
		{written.rejected.Load(), "the cluster rejected"},
		{written.ofRejectedJobs.Load(), "belong to rejected jobs"},
	} {
		if left.keys > 0 {
			fmt.Fprintf(&text, "left out %d that %s\n", left.keys, left.why)
		}
	}
	if read.padded.n > 0 {
		fmt.Fprintf(&text, "kept spaces before or after the key or value of %d, first in line %d\n", read.padded.n, read.padded.first)
	}
	if n := written.revived.Load(); n > 0 {
		fmt.Fprintf(&text, "restored %s deleted in flight: each runs again once its worker responds or times out\n", cli.Plural(n, "job"))
	}
	return text.String()
}

// maxWarnings is the number of distinct warnings that are printed. The rest are counted.
const maxWarnings = 50

// loadLog prints the diagnostics of a load. printf and error are safe for concurrent use.
type loadLog struct {
	name     string // the input's name in messages
	progress *cli.Progress

	mu  sync.Mutex // guards out
	out io.Writer

	// warnings counts the lines for each warning text, and order lists the texts by first occurrence. overflow
	// counts the warnings whose text did not fit among the first maxWarnings.
	warnings map[string]*lineCount
	order    []string
	overflow int64
}

func (l *loadLog) printf(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.progress.End()
	fmt.Fprintf(l.out, "trivet: "+format+"\n", args...)
}

func (l *loadLog) error(line int, err error) {
	l.printf("%s: line %d: %s", l.name, line, cli.OneLine(err))
}

// rejected reports a row that the cluster does not accept.
func (l *loadLog) rejected(line int, err error) {
	if errors.Is(err, client.ErrTooLarge) {
		err = fmt.Errorf("%w; the limit is set by trivet serve --max-value", err)
	}
	l.error(line, err)
}

// warn records a warning for flushWarnings, which prints each distinct text once.
func (l *loadLog) warn(line int, text string) {
	if l.warnings[text] == nil {
		if len(l.order) == maxWarnings {
			l.overflow++
			return
		}
		if l.warnings == nil {
			l.warnings = map[string]*lineCount{}
		}
		l.warnings[text], l.order = &lineCount{}, append(l.order, text)
	}
	l.warnings[text].add(line)
}

func (l *loadLog) flushWarnings() {
	for _, text := range l.order {
		lines, more := l.warnings[text], ""
		if lines.n > 1 {
			more = fmt.Sprintf(" and %d more", lines.n-1)
		}
		l.printf("warning: %s: line %d%s: %s", l.name, lines.first, more, text)
	}
	if l.overflow > 0 {
		l.printf("warning: %s: %s not shown", l.name, cli.Plural(l.overflow, "more warning"))
	}
	l.warnings, l.order, l.overflow = nil, nil, 0
}

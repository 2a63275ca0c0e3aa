package loadcmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode"

	"trivet/cmd/trivet/internal/connect"
	"trivet/store"
)

// previewRows is the number of rows that --dry-run prints.
const previewRows = 10

// dryRun validates the input and prints its first rows as they would be stored.
func (l *fileLoad) dryRun(ctx context.Context, in io.Reader, out io.Writer) error {
	input, err := l.check(ctx, in, forPreview)
	defer input.close()
	defer l.reportDialect(input) // printed last, below the rows that it explains
	if err != nil {
		return err
	}
	if p := input.longest; len(p.Value) > store.DefaultMaxValueBytes {
		l.log.printf("warning: %s: line %d: the value has %d bytes, which exceeds the default of trivet serve --max-value", l.log.name, p.Line, len(p.Value))
	}
	l.log.progress.End()
	seen := map[string]bool{}
	for _, p := range input.preview {
		if l.isTable() && seen[string(p.Key)] {
			continue
		}
		seen[string(p.Key)] = true
		ttl := ""
		if p.HasRunningTTL() {
			ttl = fmt.Sprintf("  (TTL %v, expires %s)", p.TTL, p.ExpiresAt.UTC().Format(time.RFC3339Nano))
		} else if p.TTL > 0 {
			ttl = fmt.Sprintf("  (TTL %v)", p.TTL)
		} else if !p.ExpiresAt.IsZero() {
			ttl = fmt.Sprintf("  (expires %s)", p.ExpiresAt.UTC().Format(time.RFC3339Nano))
		}
		if p.Evictable {
			ttl += "  (evictable)"
		}
		value := string(p.Value)
		if !l.isTable() || strings.ContainsFunc(value, unicode.IsControl) { // JSON escapes only some control characters
			value = connect.Printable(value)
		}
		if _, err := fmt.Fprintf(out, "%s  %s%s\n", connect.Printable(p.Key), value, ttl); err != nil {
			return err
		}
	}
	_, err = fmt.Fprintf(out, "would load %d keys\n%s", input.pairs, remarks(input.count, &writeCounts{}))
	return err
}

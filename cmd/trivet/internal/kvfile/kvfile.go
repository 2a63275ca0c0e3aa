package kvfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"time"

	"trivet/internal/textfile"
)

// Pair is a key with its value.
type Pair struct {
	Key, Value []byte
	// Lease is the key's lease in the source cluster, or 0.
	Lease uint64
	// TTL is the key's time to live, or 0 if it has none.
	TTL time.Duration
	// ExpiresAt is the expiry time, or zero. It is a fixed time unless TTL is set.
	ExpiresAt time.Time
	// Line is the 1-based line number.
	Line int
	// Padded reports whether a key or value that [Read] found in a CSV file begins or ends with a space or tab.
	Padded bool
}

// WarnFunc receives a warning about a line: input that was ignored, or that may not mean what the user intends.
type WarnFunc func(line int, text string)

// Read calls visit for each pair in a file, and stops at the first error. visit may retain the pair.
//
// The file is JSON Lines if it starts with '{', and otherwise CSV with two columns. It is UTF-8, or UTF-16 with a byte
// order mark. Empty lines are ignored.
func Read(r io.Reader, visit func(Pair) error, warn WarnFunc) error {
	in := bufio.NewReaderSize(textfile.NewReader(r), 1<<20)
	line, opening, err := skipBlankLines(in)
	switch {
	case err != nil || len(opening) == 0:
		return err
	case bytes.IndexByte(opening[:min(2, len(opening))], 0) >= 0:
		return fmt.Errorf("line %d has a NUL byte and may be UTF-16 without a byte order mark: save the file as UTF-8", line)
	case opening[0] == '{':
		return readJSON(in, line, visit, warn)
	case jsonArray.Match(opening):
		return fmt.Errorf("line %d: found a JSON array, expected one object per line: use --key to load its elements as documents, or convert it with jq -c '.[]'; if the values are in base64, as those of consul kv export are, use %s", line, consulFilter)
	}
	return readCSV(in, line, visit, warn)
}

// consulFilter converts the output of consul kv export.
const consulFilter = `jq -c '.[] | {key, value64: (.value // "")}'`

var jsonArray = regexp.MustCompile(`^\[\s*(\{|\]\s*$)`)

// skipBlankLines advances to the first line that is not blank, and returns its number. opening is the start of its text,
// without leading spaces, and is valid until the next read. It is empty at the end of the file.
func skipBlankLines(in *bufio.Reader) (line int, opening []byte, err error) {
	// Look ahead as little as possible, because a pipe may be slow.
	for line, ahead := 1, 64; ; {
		next, err := in.Peek(ahead)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, nil, fmt.Errorf("line %d: %w", line, err)
		}
		switch opening := bytes.TrimLeft(next, " \t\r"); {
		case len(opening) == 0 && err == nil:
			ahead *= 2
		case len(opening) == 0 || opening[0] != '\n':
			return line, opening, nil
		default:
			_, _ = in.Discard(len(next) - len(opening) + 1)
			line++
		}
	}
}

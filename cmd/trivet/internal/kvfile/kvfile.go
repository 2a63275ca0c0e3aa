package kvfile

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"trivet/internal/textfile"
)

// Pair is a key with its value.
type Pair struct {
	Key, Value []byte
	// Lease is the key's lease in the source cluster, or 0.
	Lease uint64
	// Line is the 1-based line number.
	Line int
	// Padded reports whether a CSV key or value has leading or trailing whitespace.
	Padded bool
}

// maxLine is the longest line that is read: a key and a value of the greatest size, with each byte escaped.
const maxLine = 256 << 20

// Read calls visit with each pair of a file, until visit returns an error, which Read returns. The pair's bytes belong to visit.
//
// The file is JSON, one object on each line, if its first character is a '{', and otherwise CSV of two columns. It is UTF-8 or,
// with a byte order mark, UTF-16. Empty lines mean nothing.
func Read(r io.Reader, visit func(Pair) error) error {
	in := bufio.NewReaderSize(textfile.NewReader(r), 1<<20)
	line, opening, err := skipBlankLines(in)
	switch {
	case err != nil || len(opening) == 0:
		return err
	case bytes.IndexByte(opening[:min(2, len(opening))], 0) >= 0:
		return fmt.Errorf("line %d has a NUL byte and may be UTF-16 without a byte order mark: save the file as UTF-8", line)
	case opening[0] == '{':
		return readJSON(in, line, visit)
	case jsonArray.Match(opening):
		return fmt.Errorf("line %d: found a JSON array, expected one object per line: convert it with jq -c '.[]'", line)
	}
	return readCSV(in, line, visit)
}

var jsonArray = regexp.MustCompile(`^\[\s*(\{|\]\s*$)`)

// skipBlankLines reads up to the first line that has more than spaces, and returns its number. opening is the beginning of the text
// from there on, without the spaces before it, and is valid until the next read. It is empty if the file has nothing else.
func skipBlankLines(in *bufio.Reader) (line int, opening []byte, err error) {
	// It looks ahead no further than it must, because a pipe may be slow.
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

// readJSON reads objects with the fields of an item in the HTTP API.
func readJSON(in *bufio.Reader, line int, visit func(Pair) error) error {
	for ; ; line++ {
		text, err := readLine(in)
		if text = bytes.TrimSpace(text); len(text) > 0 {
			p, err := pairOf(text)
			if err != nil {
				return fmt.Errorf("line %d: %w", line, err)
			}
			p.Line = line
			if err := visit(p); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", line, err)
		}
	}
}

// readLine returns the next line, which may end with io.EOF instead of a line end.
func readLine(in *bufio.Reader) (line []byte, err error) {
	for {
		part, err := in.ReadSlice('\n')
		line = append(line, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
		if len(line) > maxLine {
			return nil, fmt.Errorf("the line exceeds %d MiB", maxLine>>20)
		}
	}
}

func pairOf(text []byte) (p Pair, err error) {
	var item struct {
		Key, Value     *string
		Key64, Value64 []byte
		Lease          uint64
	}
	if !utf8.Valid(text) {
		return p, textfile.ErrNotUTF8
	}
	if err := json.Unmarshal(text, &item); err != nil {
		return p, fmt.Errorf("%w: expected one object per line, as written by trivet list --json", err)
	}
	if halfCharacter(text) {
		return p, errors.New("unpaired surrogate (\\ud800 to \\udfff): encode binary data in base64, as key64 or value64")
	}
	p.Key, p.Value, p.Lease = item.Key64, item.Value64, item.Lease
	if item.Key != nil {
		p.Key = []byte(*item.Key)
	}
	if item.Value != nil {
		p.Value = []byte(*item.Value)
	}
	switch {
	case len(p.Key) == 0:
		return p, errors.New("missing key: expected one object per line, as written by trivet list --json")
	case p.Value == nil:
		return p, errors.New("missing value: was the file written with --keys-only?")
	}
	return p, nil
}

// halfCharacter reports whether JSON has an escaped surrogate without the other one, which encoding/json turns into U+FFFD.
func halfCharacter(text []byte) bool {
	unit := func(at int) rune { // of an escape that begins there
		if at+6 > len(text) || text[at] != '\\' || text[at+1] != 'u' {
			return 0
		}
		n, _ := strconv.ParseUint(string(text[at+2:at+6]), 16, 16)
		return rune(n)
	}
	for at := 0; at < len(text); at++ {
		if text[at] != '\\' {
			continue
		}
		if first := unit(at); !utf16.IsSurrogate(first) {
			at++ // what is escaped, which may be a backslash
		} else if utf16.DecodeRune(first, unit(at+6)) == utf8.RuneError {
			return true
		} else {
			at += 11
		}
	}
	return false
}

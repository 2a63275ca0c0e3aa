package rowfile

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"time"

	"golang.org/x/text/encoding"

	"trivet/cmd/trivet/internal/kvfile"
	"trivet/internal/textfile"
	"trivet/internal/units"
)

// Dialect selects how a file is parsed. JSON input is detected in every dialect, unless Options.Columns or
// Options.Separator is set. Only Copy and MongoDB change how JSON is read.
type Dialect int

const (
	// Detected is CSV, unless the start of the file looks like Copy (see looksLikeCopy).
	Detected Dialect = iota
	// CSV has quoted fields. Its cells are marked, as in SpreadsheetCSV, if its header says so.
	CSV
	// MarkedCSV and UnmarkedCSV are CSV with and without marked cells, whatever the header says. UnmarkedCSV
	// follows PostgreSQL, for which an empty field is not null if Options.Null is set.
	MarkedCSV
	UnmarkedCSV
	// TSV has neither quotes nor escapes.
	TSV
	// Copy is the text format of PostgreSQL's COPY.
	Copy
	// MongoDB is Extended JSON, whose typed values are converted to plain JSON.
	MongoDB
	// PlainJSON is JSON without escapes or typed values, even if it looks like Copy or MongoDB.
	PlainJSON
)

// Options describes a file and the documents to build from it.
type Options struct {
	// Key is nil for a list of keys and values, to which only Dialect, Omit, Columns, Separator and Encoding apply.
	Key     Template
	Dialect Dialect
	// Recognized, if set, is called with a description of the file's format before the first row.
	Recognized func(description string)
	// Types has the types of some columns, by name.
	Types map[string]Type
	// Omit lists columns to leave out of the documents.
	Omit []string
	// TTLColumn names a column with each row's TTL or expiry time.
	TTLColumn string
	// ExpiryColumn names a column with the fixed time at which each row expires.
	ExpiryColumn string

	// Columns names the columns of a CSV file that has no header.
	Columns []string
	// Separator separates CSV fields. If it is 0, it is detected.
	Separator byte
	// Null is the text of an unquoted field that means null. An unquoted empty field is also null, except in
	// Copy, and in UnmarkedCSV if Null is set.
	Null string
	// Encoding is the encoding of a file without a byte order mark. Nil means UTF-8.
	Encoding encoding.Encoding

	// DecimalMark is '.' or ','. If it is 0, the mark is inferred from the values and the file's format, and a
	// number that remains ambiguous is an error.
	DecimalMark byte
	// DateOrder resolves dates such as 01/02/2026.
	DateOrder units.DateOrder
	// Zone is the zone of times without an offset. If it is nil, such times are errors, and dates are in UTC.
	Zone *time.Location
}

// named returns the columns that the file must have because the options refer to them, in sorted order.
func (o *Options) named() []string {
	names := slices.Clone(o.Omit)
	for name := range o.Types {
		names = append(names, name)
	}
	if o.TTLColumn != "" {
		names = append(names, o.TTLColumn)
	}
	if o.ExpiryColumn != "" {
		names = append(names, o.ExpiryColumn)
	}
	names = append(slices.DeleteFunc(names, isReserved), o.Key.columns()...) // an export has its own columns only if some key needs them
	slices.Sort(names)
	return slices.Compact(names)
}

// Row is a converted row.
type Row struct {
	kvfile.Pair
	// Expired reports whether the row's expiry time has passed.
	Expired bool
	// Padded reports whether the key or value in a table of two columns begins or ends with a space or tab.
	Padded bool
	// Unterminated is set if the file ends without a line ending in this row, which may therefore be truncated.
	Unterminated bool
	// Err is set if the row is invalid. Only Line is meaningful then.
	Err error
}

// maxRowBytes bounds the memory used for a row. It is four times the largest value that a cluster can allow.
const maxRowBytes = 16 << 20

// lookaheadBytes is how much of the input is examined to detect its format and header.
const lookaheadBytes = 256 << 10

var jsonStart = regexp.MustCompile(`^\s*(\{|\[\s*([\[\]{"0-9]|$))`)

// ErrEmpty reports input that has only white space, as a failed export leaves it.
var ErrEmpty = errors.New("the input is empty")

// Read calls visit for each row, valid or not, and stops at the first error that visit returns. visit may retain the row.
// Read also fails if the rest of the file cannot be parsed, if an option names a column that the file lacks, or if a
// value suggests that a detected dialect is wrong. That can happen as late as the end of the file.
func Read(r io.Reader, o Options, visit func(Row) error, warn kvfile.WarnFunc) error {
	raw := bufio.NewReader(r)
	start, _ := raw.Peek(len(byteOrderMark)) // the next read returns the error again
	hasBOM := string(start) == byteOrderMark
	in := bufio.NewReaderSize(textfile.NewEncodedReader(raw, cmp.Or(o.Encoding, encoding.Nop)), lookaheadBytes)
	head, err := in.Peek(lookaheadBytes)
	if err != nil && err != io.EOF {
		return err
	}
	switch {
	case bytes.HasPrefix(head, []byte("PK\x03\x04")), bytes.HasPrefix(head, []byte("\xd0\xcf\x11\xe0")):
		return errors.New("this is a workbook or an archive: save the sheet as CSV")
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		return errors.New("the file is compressed: pipe it through gunzip, and pass - as the file name")
	case bytes.IndexByte(head[:min(2, len(head))], 0) >= 0, o.Key != nil && bytes.IndexByte(head[:min(4, len(head))], 0) >= 0:
		return errors.New("line 1 has a NUL byte and may be UTF-16 without a byte order mark: save the file as UTF-8")
	case len(bytes.TrimSpace(head)) == 0 && err != nil:
		return ErrEmpty
	case o.Key == nil:
		return readPairs(in, head, &o, visit, warn)
	case jsonStart.Match(head) && o.Columns == nil && o.Separator == 0:
		o.recognize(describeJSON(head, o.Dialect))
		if o.Dialect == Copy {
			in = bufio.NewReaderSize(&copiedJSON{records: recordReader{in: in, dialect: Copy, separator: '\t'}}, lookaheadBytes)
		}
		return readJSON(in, &o, visit, warn)
	case o.Dialect == PlainJSON:
		return errNotJSON
	case o.Dialect == MongoDB:
		return errors.New("--format mongo needs JSON, which mongoexport writes by default")
	}
	return readCSV(in, head, hasBOM, &o, visit, warn)
}

func (o *Options) recognize(description string) {
	if o.Recognized != nil {
		o.Recognized(description)
	}
}

// withLastLine adds the number of a row's last line to its error, if the row spans several lines. It returns
// nil if err is nil.
func withLastLine(err error, first, last int) error {
	if err == nil || last <= first {
		return err
	}
	return fmt.Errorf("%w (the row ends in line %d)", err, last)
}

var errNotJSON = errors.New("--format json needs JSON objects")

var errNotUTF8 = fmt.Errorf("%w, or specify its encoding, as in --encoding windows-1252", textfile.ErrNotUTF8)

// listNames formats column names for an error message.
func listNames(names []string) string {
	const limit = 20
	if len(names) > limit {
		return fmt.Sprintf("%.40q and %d more", names[:limit], len(names)-limit)
	}
	return fmt.Sprintf("%.40q", names)
}

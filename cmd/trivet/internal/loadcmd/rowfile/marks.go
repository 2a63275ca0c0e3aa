package rowfile

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
)

// A spreadsheet changes text that looks like a formula, number or date, even if it is quoted. The format
// SpreadsheetCSV protects such a cell with a leading apostrophe, called a mark. Saving the file drops its
// quotes and often its byte order mark, so the first name in the header gets a mark too, which tells Read to
// remove the marks. An export of selected columns adds no such mark, so Read recognizes that file only until a
// spreadsheet saves it.

const (
	byteOrderMark = "\ufeff"
	textMark      = "'"
	// spreadsheetDigits is the precision of a spreadsheet's numbers.
	spreadsheetDigits = 15
)

// numeric matches any mix of digits, punctuation, exponents, AM, PM and English months.
const numeric = `(?:[\p{Nd}\s\pZ\p{Sc}.,:/%()+−-]|e|[ap]m?|(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]{0,6})*`

// reinterpreted matches text that a spreadsheet may read as a formula, error, boolean, number or date, and text that
// already starts with textMark.
var reinterpreted = regexp.MustCompile(`(?i)^(?:['\t\r\n]|[\s\pZ]*(?:[=+@#＝＋－＠-]|(?:true|false)\s*$)|` + numeric + `\p{Nd}(?:T\p{Nd})?` + numeric + `Z?$)`)

// hasLongWholePart reports whether a JSON value is a number whose whole part a spreadsheet would round. Such a number
// gets a mark. A long fraction stays a number, so that it can be summed.
func hasLongWholePart(value []byte) bool {
	if len(value) <= spreadsheetDigits || !isNumber(value) {
		return false
	}
	whole := value
	if end := bytes.IndexAny(value, ".eE"); end >= 0 {
		whole = value[:end]
	}
	return isLongNumber(whole)
}

// isLongNumber reports whether a JSON value is a number that a spreadsheet would round.
func isLongNumber(value []byte) bool {
	if len(value) <= spreadsheetDigits || !isNumber(value) {
		return false
	}
	digits, _, _ := strings.Cut(strings.ToLower(string(value)), "e")
	if strings.Contains(digits, ".") {
		digits = strings.TrimRight(digits, "0")
	}
	return len(strings.TrimLeft(strings.Replace(digits, ".", "", 1), "-0")) > spreadsheetDigits
}

// looksMarked reports whether a cell's leading apostrophe is probably a mark, rather than the opening quote of
// text such as 'abc'.
func looksMarked(text string) bool {
	return isMarked(text) && !strings.HasSuffix(text, textMark)
}

// isMarked reports whether the text is a mark followed by text that needs one.
func isMarked(text string) bool {
	rest, found := strings.CutPrefix(text, textMark)
	return found && reinterpreted.MatchString(rest)
}

// exportedHeader matches a header as trivet export writes it: quoted names, separated by commas and ended by a
// line feed.
var exportedHeader = regexp.MustCompile(`^("[^"]*")+(,("[^"]*")+)*\n`)

// hasMarkedHeader reports whether a header indicates that the file's cells are marked. It also recognizes the
// exports of earlier releases, which have a byte order mark and an unmarked KeyColumn.
func hasMarkedHeader(names []string, hasBOM bool, o *Options) bool {
	if slices.Contains(names, textMark+KeyColumn) || hasBOM && slices.Contains(names, KeyColumn) {
		return true
	}
	// If the options spell the first name with its apostrophe, that is part of the name and not a mark.
	return strings.HasPrefix(names[0], textMark) && !slices.Contains(o.named(), names[0]) && slices.ContainsFunc(names, announcesMarks)
}

// announcesMarks reports whether a name in a header begins with a mark. The apostrophes in 'id' and '90s are
// not marks.
func announcesMarks(name string) bool { return markedName.MatchString(name) || looksMarked(name) }

var markedName = regexp.MustCompile(`^'[^0-9'][^']*$`)

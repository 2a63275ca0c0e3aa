package kvfile

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"trivet/cmd/trivet/internal/jsonobj"
)

// maxLineBytes leaves ample room for the largest key and value with every byte escaped.
const maxLineBytes = 256 << 20

// Read calls visit for each line of JSON Lines in the HTTP API's item format, and stops at the first error. visit may
// retain the pair. Empty lines are ignored. An unknown field is an error, unless omit names it.
func Read(r io.Reader, omit []string, visit func(Pair) error) error {
	in := bufio.NewReaderSize(r, 1<<20)
	for line := 1; ; line++ {
		text, err := readLine(in)
		if text = bytes.TrimSpace(text); len(text) > 0 {
			p, err := parseItem(text, line, omit)
			if err != nil {
				return fmt.Errorf("line %d: %w", line, err)
			}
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

// readLine returns the next line. The last one may be returned with io.EOF.
func readLine(in *bufio.Reader) (line []byte, err error) {
	for {
		part, err := in.ReadSlice('\n')
		line = append(line, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
		if len(line) > maxLineBytes {
			return nil, fmt.Errorf("the line exceeds %d MiB", maxLineBytes>>20)
		}
	}
}

const expectedItem = "expected one object per line, as written by trivet list --json; use --key to load other objects as documents"

// exportKeyColumn is the key column of trivet export, by which its files are recognized.
const exportKeyColumn = "trivet_key"

// ConsulFilter converts the output of consul kv export.
const ConsulFilter = `jq -c '.[] | {key, value64: (.value // "")}'`

// ExportHint is the advice for a file of trivet export that is read as keys and values.
const ExportHint = "to load the output of trivet export, use --key '{" + exportKeyColumn + "}'"

func parseItem(text []byte, line int, omit []string) (Pair, error) {
	text, err := jsonobj.Compact(text)
	if _, syntax := errors.AsType[*json.SyntaxError](err); syntax {
		return Pair{}, fmt.Errorf("%w: %s", err, expectedItem)
	}
	switch {
	case errors.Is(err, jsonobj.ErrSurrogate):
		return Pair{}, fmt.Errorf("%w: encode binary data in base64, as key64 or value64", err)
	case err != nil:
		return Pair{}, err
	case text[0] != '{':
		return Pair{}, errors.New(expectedItem)
	}
	it := item{Line: line}
	exported, hasFlags := false, false
	var unknown []string
	for _, m := range jsonobj.Members(text) {
		exported = exported || m.Name == exportKeyColumn
		hasFlags = hasFlags || strings.EqualFold(m.Name, "flags")
		if slices.Contains(omit, m.Name) {
			continue
		}
		known, err := it.set(strings.ToLower(m.Name), m.Value)
		if err != nil {
			return Pair{}, fmt.Errorf("field %q: %w", m.Name, err)
		}
		if !known {
			unknown = append(unknown, m.Name)
		}
	}
	if hasFlags && len(it.Value) > 0 && isBase64(it.Value) {
		return Pair{}, errors.New("the value looks like base64: if Consul wrote the file, convert the original with " + ConsulFilter + `; otherwise remove the field "flags"`)
	}
	if !it.deadline.IsZero() { // as in a put, the key ends at the earlier of this time and its TTL
		if it.RealTime = it.TTL > 0; it.ExpiresAt.IsZero() || it.deadline.Before(it.ExpiresAt) {
			it.ExpiresAt = it.deadline
		}
	}
	if it.TTL > 0 && !it.RealTime && it.kind == Unmarked {
		it.ExpiresAt = time.Time{}
	}
	it.ZeroTTL = it.ZeroTTL && it.ExpiresAt.IsZero()
	if it.Key == nil {
		it.Key = it.key64
	}
	if it.Value == nil {
		it.Value = it.value64
	}
	if it.document != nil && it.Value != nil {
		return Pair{}, errors.New(`the line has both a value and the field "json": choose one with --omit`)
	} else if it.document != nil {
		it.Value = it.document
	}
	switch {
	case len(it.Key) == 0 && exported:
		return Pair{}, errors.New("missing key: " + ExportHint)
	case len(it.Key) == 0:
		return Pair{}, errors.New("missing key: " + expectedItem)
	case it.Value == nil:
		return Pair{}, errors.New("missing value: was the file written with --keys-only? Use --key to load whole objects as documents")
	case len(unknown) > 0:
		return Pair{}, fmt.Errorf("the field %.60q would be lost: use --key to load whole objects as documents, or --omit to drop the field", unknown[0])
	}
	return it.Pair, nil
}

func isBase64(text []byte) bool {
	_, err := base64.StdEncoding.AppendDecode(nil, text)
	return err == nil
}

// item collects the fields of one line.
type item struct {
	Pair
	key64, value64, document []byte
	// deadline is the field expires_at.
	deadline time.Time
	kind     Kind
}

// itemFields are the known fields, apart from json. The last four are ignored: the cluster assigns new revisions and
// versions, and a listing has a deadline only beside an expires_at that is not later.
var itemFields = []string{
	"key", "value", "key64", "value64", "lease", "evictable", "ttl", "trivet_expires_at", "expires_at",
	"create_revision", "mod_revision", "version", "deadline",
}

func (it *item) set(name string, value []byte) (known bool, err error) {
	decode := func(into any, expected string) error {
		if json.Unmarshal(value, into) != nil {
			return errors.New("expected " + expected)
		}
		return nil
	}
	switch null := string(value) == "null"; {
	case name == "json":
		it.document = value
	case !slices.Contains(itemFields, name):
		return false, nil
	case null:
	case name == "key" && value[0] != '"':
		err = errors.New("expected a string")
	case name == "key":
		it.Key = []byte(jsonobj.Unquote(value))
	case name == "value": // a value that is not a string is stored as its JSON text
		it.Value = []byte(jsonobj.Unquote(value))
	case name == "key64":
		err = decode(&it.key64, "base64")
	case name == "value64":
		err = decode(&it.value64, "base64")
	case name == "lease":
		err = decode(&it.Lease, "a lease ID")
	case name == "evictable":
		err = decode(&it.Evictable, "true or false")
	case name == "ttl":
		var text string
		text, it.kind = CutKind(jsonobj.Unquote(value))
		if it.ZeroTTL = text == "0"; text != "" && text != "0s" && !it.ZeroTTL {
			it.TTL, err = ParseTTL(text)
		}
		it.RealTime = it.kind == RealTime && it.TTL > 0
	case name == "trivet_expires_at":
		err = decode(&it.ExpiresAt, "an RFC 3339 time")
	case name == "expires_at":
		err = decode(&it.deadline, "an RFC 3339 time")
	}
	return true, err
}

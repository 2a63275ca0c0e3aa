package connect

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"strconv"

	"trivet/internal/jsondoc"
)

// streamLine is a line of a Stream's response: an item, or the problem that ended the response.
type streamLine struct {
	StreamedItem
	Problem *Problem
}

// lineDecoder reads the lines of a Stream's response.
type lineDecoder struct {
	in     *bufio.Reader
	parsed jsondoc.Document
}

func (d *lineDecoder) next() (streamLine, error) {
	text, readErr := d.in.ReadBytes('\n')
	if item, ok := d.plainItem(text); ok {
		return streamLine{StreamedItem: StreamedItem{ItemJSON: item}}, nil
	}
	var line streamLine
	if err := json.Unmarshal(text, &line); err != nil {
		return line, cmp.Or(readErr, err)
	}
	return line, nil
}

// plainItem decodes an item that has neither binary data nor an expiry. encoding/json gives the same result, but
// would be the largest cost of reading a prefix.
func (d *lineDecoder) plainItem(text []byte) (item ItemJSON, ok bool) {
	if !bytes.HasPrefix(text, []byte("{")) || !d.parsed.Parse(text) {
		return item, false
	}
	for name, value := range d.parsed.Members() {
		var err error
		switch string(name) {
		case "key":
			item.Key, err = unquote(value)
		case "value":
			item.Value, err = unquote(value)
		case "create_revision":
			item.CreateRevision, err = strconv.ParseUint(string(value), 10, 64)
		case "mod_revision":
			item.ModRevision, err = strconv.ParseUint(string(value), 10, 64)
		case "version":
			item.Version, err = strconv.ParseUint(string(value), 10, 64)
		case "lease":
			item.Lease, err = strconv.ParseUint(string(value), 10, 64)
		default:
			return item, false
		}
		if err != nil {
			return item, false
		}
	}
	return item, true
}

// unquote decodes a valid JSON value that should be a string.
func unquote(value []byte) (text *string, _ error) {
	if value[0] == '"' { // most documents need no escapes but those of their quotes
		if plain := bytes.ReplaceAll(value[1:len(value)-1], []byte(`\"`), []byte(`"`)); bytes.IndexByte(plain, '\\') < 0 {
			return new(string(plain)), nil
		}
	}
	err := json.Unmarshal(value, &text)
	return text, err
}

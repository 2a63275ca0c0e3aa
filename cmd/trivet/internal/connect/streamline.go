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
	// unquoted is a buffer that is reused for each string.
	unquoted []byte
}

func (d *lineDecoder) next() (streamLine, error) {
	text, readErr := d.in.ReadSlice('\n')
	if readErr == bufio.ErrBufferFull {
		start := bytes.Clone(text)
		text, readErr = d.in.ReadBytes('\n')
		text = append(start, text...)
	}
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
			item.Key, err = d.unquote(value)
		case "value":
			item.Value, err = d.unquote(value)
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
func (d *lineDecoder) unquote(value []byte) (*string, error) {
	if value[0] != '"' {
		var text *string
		err := json.Unmarshal(value, &text)
		return text, err
	}
	d.unquoted = jsondoc.AppendUnquoted(d.unquoted[:0], value)
	return new(string(d.unquoted)), nil
}

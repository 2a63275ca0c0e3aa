package connect

import (
	"bufio"
	"encoding/base64"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"strconv"

	"trivet/internal/jsondoc"
)

// lineDecoder decodes the lines of a Stream. It avoids encoding/json, whose reflection would take most of the CPU
// time of a listing.
type lineDecoder struct {
	in *bufio.Reader
	// long assembles a line that exceeds the buffer of in, and text has the content of one string.
	long, text []byte
	line       jsondoc.Document
}

func newLineDecoder(body io.Reader) *lineDecoder {
	return &lineDecoder{in: bufio.NewReaderSize(body, 64<<10)}
}

// next returns the next item. If the member has ended the response with a problem, the error is that *Problem.
func (d *lineDecoder) next() (it StreamedItem, _ error) {
	line, err := d.readLine()
	if err != nil {
		return it, fmt.Errorf("the response ended early: %w", err)
	}
	if !d.line.Parse(line) {
		return it, errors.New("not a Trivet response: a line is not JSON")
	}
	for name, value := range d.line.Members() {
		if string(name) == "problem" {
			p := new(Problem)
			if err = json.Unmarshal(value, p); err == nil {
				return it, p
			}
		} else {
			err = d.set(&it, name, value)
		}
		if err != nil {
			return it, fmt.Errorf("not a Trivet response: field %s: %w", name, err)
		}
	}
	if it.Key == nil && it.Key64 == nil {
		return it, errors.New("not a Trivet response: a line has no key")
	}
	return it, nil
}

// readLine returns a whole line, which is valid until the next call.
func (d *lineDecoder) readLine() ([]byte, error) {
	for d.long = d.long[:0]; ; {
		part, err := d.in.ReadSlice('\n')
		if err == nil && len(d.long) == 0 {
			return part, nil
		}
		if d.long = append(d.long, part...); err != bufio.ErrBufferFull || len(d.long) > maxResponseBytes {
			return d.long, err
		}
	}
}

// set decodes one field. It ignores those that it does not know.
func (d *lineDecoder) set(it *StreamedItem, name, value []byte) (err error) {
	if value[0] == 'n' {
		return nil // null
	}
	switch string(name) {
	case "key", "value", "key64", "value64", "expires_at", "deadline", "ttl":
		if value[0] != '"' {
			return errors.New("it is not a string")
		}
		d.text = jsondoc.AppendUnquoted(d.text[:0], value)
	}
	switch string(name) {
	case "key":
		it.Key = new(string(d.text))
	case "value":
		it.Value = new(string(d.text))
	case "key64":
		it.Key64, err = base64.StdEncoding.AppendDecode(nil, d.text)
	case "value64":
		it.Value64, err = base64.StdEncoding.AppendDecode(nil, d.text)
	case "create_revision":
		it.CreateRevision, err = strconv.ParseUint(string(value), 10, 64)
	case "mod_revision":
		it.ModRevision, err = strconv.ParseUint(string(value), 10, 64)
	case "version":
		it.Version, err = strconv.ParseUint(string(value), 10, 64)
	case "lease":
		it.Lease, err = strconv.ParseUint(string(value), 10, 64)
	case "evictable":
		it.Evictable = string(value) == "true"
	case "expires_at":
		err = it.ExpiresAt.UnmarshalText(d.text)
	case "deadline":
		err = it.Deadline.UnmarshalText(d.text)
	case "ttl":
		it.TTL = string(d.text)
	}
	return err
}

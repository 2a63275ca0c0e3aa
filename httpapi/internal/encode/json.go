package encode

import (
	"bytes"
	"encoding/base64"
	"strconv"
	"time"

	"trivet/httpapi/internal/strictjson"
)

// AppendNumber appends before, then the number.
func AppendNumber(b []byte, before string, n uint64) []byte {
	b = append(b, before...)
	return strconv.AppendUint(b, n, 10)
}

// AppendDuration appends before, then the milliseconds as a Go duration in quotes. A ttl comes back
// with the same value, but not always with the same text: "60s" becomes "1m0s".
func AppendDuration(b []byte, before string, ms uint64) []byte {
	b = append(b, before...)
	return strconv.AppendQuote(b, (time.Duration(ms) * time.Millisecond).String())
}

// appendLabel appends a comma and a text field, unless text is empty. It drops invalid UTF-8, which occurs only
// if a client has written a job's keys directly.
func appendLabel(b []byte, name string, text []byte) []byte {
	if len(text) == 0 {
		return b
	}
	return strictjson.AppendBytes(append(b, ','), name, bytes.ToValidUTF8(text, nil))
}

func appendBool(b []byte, name string, v bool) []byte {
	return strconv.AppendBool(append(b, name...), v)
}

// appendNext appends the field next: the position at which the listing continues, in base64url.
func appendNext(b, position []byte) []byte {
	return append(base64.RawURLEncoding.AppendEncode(append(b, `,"next":"`...), position), '"')
}

// appendRemaining appends the field remaining_ms, unless it is 0.
func appendRemaining(b []byte, ms uint64) []byte {
	if ms == 0 {
		return b
	}
	return AppendNumber(b, `,"remaining_ms":`, ms)
}

// AppendText appends `"name":"text"`.
func AppendText(b []byte, name, text string) []byte {
	b = strictjson.AppendString(b, name)
	b = append(b, ':')
	return strictjson.AppendString(b, text)
}

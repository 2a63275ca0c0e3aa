package listen

import (
	"bytes"
	"strconv"
	"strings"
	"sync/atomic"
)

// framing parses the message framing of an HTTP/1 connection, independently of net/http, because net/http hides
// two facts from handlers: it deletes the Content-Length of a chunked request, and the Transfer-Encoding of a
// request over HTTP/1.0. A proxy in front may have used the deleted field. Then it and this server disagree
// where the next request begins, which allows request smuggling.
//
// All fields except the atomic ones belong to the goroutine that reads.
type framing struct {
	state framingState
	// line holds the first framingLineBytes of the current line or, for a request line, the last. truncated is
	// set if a header or chunk line was longer.
	line      []byte
	truncated bool
	// remaining is the number of bytes that are left of the current body or chunk.
	remaining uint64
	// hasLength and hasEncoding say whether the current head has a Content-Length and a
	// Transfer-Encoding. isHTTP10 is set if the request is HTTP/1.0.
	hasLength, hasEncoding, isHTTP10 bool
	// unanswered counts the requests that have begun, less those that connState has seen answered.
	unanswered int

	// inBody is set if what was read ends in the middle of a body.
	inBody atomic.Bool
	// chunked is set if the last head had a Transfer-Encoding.
	chunked atomic.Bool
	// ambiguous is set if a request had both fields, had a Transfer-Encoding over HTTP/1.0, or
	// could not be parsed here. The connection is closed after the next response.
	ambiguous atomic.Bool
}

type framingState int

const (
	framingStart     framingState = iota // before a request line
	framingLine                          // in the request line
	framingFields                        // in the header fields
	framingBody                          // in a body with a Content-Length
	framingChunkSize                     // in the line with a chunk's size
	framingChunk                         // in a chunk's data
	framingChunkEnd                      // in the line end after a chunk's data
	framingTrailer                       // in the fields after the last chunk
	framingOver                          // parsing has stopped permanently
)

// framingLineBytes is how much of a line is kept, enough for the fields that matter.
const framingLineBytes = 64

// follow parses p, which was just read, and returns what net/http should get: p without blank lines
// before a request, which a server should ignore (RFC 9112, section 2.2).
func (f *framing) follow(p []byte) []byte {
	defer func() { f.inBody.Store(f.state >= framingBody && f.state <= framingTrailer) }()
	given := p
	for len(p) > 0 {
		switch f.state {
		case framingOver:
			return given
		case framingStart:
			rest := bytes.TrimLeft(p, "\r\n")
			given = append(given[:len(given)-len(p)], rest...)
			if p = given[len(given)-len(rest):]; len(p) > 0 {
				f.state = framingLine
				f.unanswered++
			}
		case framingBody, framingChunk:
			n := min(f.remaining, uint64(len(p)))
			p = p[n:]
			if f.remaining -= n; f.remaining > 0 {
				break
			}
			if f.state == framingBody {
				f.state = framingStart
			} else {
				f.state = framingChunkEnd
			}
		default:
			part, rest, ended := bytes.Cut(p, []byte("\n"))
			p = rest
			if f.state == framingLine { // keep the end of the line, which has the HTTP version
				part = part[max(0, len(part)-framingLineBytes):]
				f.line = f.line[max(0, len(f.line)+len(part)-framingLineBytes):]
			}
			room := framingLineBytes - len(f.line)
			f.truncated = f.truncated || len(part) > room
			f.line = append(f.line, part[:min(len(part), room)]...)
			if ended {
				f.endLine(string(bytes.TrimSuffix(f.line, []byte("\r"))))
				f.line, f.truncated = f.line[:0], false
			}
		}
	}
	return given
}

// endLine handles a line without its line end, or the kept part of it.
func (f *framing) endLine(line string) {
	switch f.state {
	case framingLine:
		f.state, f.remaining, f.hasLength, f.hasEncoding = framingFields, 0, false, false
		f.isHTTP10 = strings.HasSuffix(line, " HTTP/1.0")
		if line == "PRI * HTTP/2.0" {
			f.state = framingOver
		}
	case framingFields:
		if line != "" {
			f.field(line)
			return
		}
		f.chunked.Store(f.hasEncoding)
		switch {
		case f.hasEncoding && (f.hasLength || f.isHTTP10):
			f.giveUp()
		case f.hasEncoding:
			f.state = framingChunkSize
		case f.remaining > 0:
			f.state = framingBody
		default:
			f.state = framingStart
		}
	case framingChunkSize:
		size, _, _ := strings.Cut(line, ";")
		n, err := strconv.ParseUint(strings.TrimRight(size, " \t"), 16, 64)
		switch {
		case err != nil:
			f.giveUp()
		case n == 0:
			f.state = framingTrailer
		default:
			f.state, f.remaining = framingChunk, n
		}
	case framingChunkEnd:
		f.state = framingChunkSize
		if line != "" {
			f.giveUp()
		}
	case framingTrailer:
		if line == "" {
			f.state = framingStart
		}
	}
}

func (f *framing) field(line string) {
	name, value, _ := strings.Cut(line, ":")
	switch {
	case strings.EqualFold(name, "Transfer-Encoding"):
		f.hasEncoding = true
	case strings.EqualFold(name, "Content-Length"):
		n, err := strconv.ParseUint(strings.Trim(value, " \t"), 10, 63)
		if err != nil || f.truncated || (f.hasLength && n != f.remaining) {
			f.giveUp()
			return
		}
		f.hasLength, f.remaining = true, n
	}
}

// giveUp stops parsing, and marks the connection to be closed after the next response.
func (f *framing) giveUp() {
	f.ambiguous.Store(true)
	f.state = framingOver
}

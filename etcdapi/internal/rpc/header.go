package rpc

import (
	"encoding/base64"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// maxHeaderBytes is the most bytes of the header fields of a call, as HTTP/2 counts them.
const maxHeaderBytes = 64 << 10

// header is what a call's header fields say.
type header struct {
	method, path, contentType, encoding string
	timeout                             time.Duration // 0 if the caller has none
	metadata                            metadata.MD
	kept                                int  // bytes of metadata
	bad                                 bool // a field makes no sense
}

// field takes one header field.
func (h *header) field(f hpack.HeaderField, wanted map[string]bool) {
	switch f.Name {
	case ":method":
		h.method = f.Value
	case ":path":
		h.path = f.Value
	case "content-type":
		h.contentType = f.Value
	case "grpc-encoding":
		h.encoding = f.Value
	case "grpc-timeout":
		var ok bool
		h.timeout, ok = parseTimeout(f.Value)
		h.bad = h.bad || !ok
	default:
		if wanted[f.Name] {
			if h.metadata == nil {
				h.metadata = metadata.MD{}
			}
			h.metadata[f.Name] = append(h.metadata[f.Name], f.Value)
			h.kept += len(f.Value)
		}
	}
}

var timeoutUnits = map[byte]time.Duration{'H': time.Hour, 'M': time.Minute, 'S': time.Second, 'm': time.Millisecond, 'u': time.Microsecond, 'n': time.Nanosecond}

// parseTimeout parses a field grpc-timeout: at most eight digits and a unit. A timeout of zero is over at once.
func parseTimeout(text string) (time.Duration, bool) {
	if len(text) < 2 || len(text) > 9 {
		return 0, false
	}
	n, err := strconv.ParseUint(text[:len(text)-1], 10, 64)
	unit, ok := timeoutUnits[text[len(text)-1]]
	if err != nil || !ok {
		return 0, false
	}
	const longest = 1<<63 - 1
	if n > longest/uint64(unit) {
		return longest, true
	}
	return max(time.Duration(n)*unit, 1), true
}

// fields are header fields that are sent.
type fields = []hpack.HeaderField

// appendField appends a field that stays out of the caller's table.
func appendField(b fields, name, value string) fields {
	return append(b, hpack.HeaderField{Name: name, Value: value, Sensitive: true})
}

// appendHeader appends the fields at the beginning of an answer.
func appendHeader(b fields, header metadata.MD) fields {
	b = append(b, hpack.HeaderField{Name: ":status", Value: "200"}, hpack.HeaderField{Name: "content-type", Value: "application/grpc"})
	return appendMetadata(b, header)
}

// appendTrailer appends the fields at the end of a call.
func appendTrailer(b fields, err error, trailer metadata.MD) fields {
	if err == nil {
		return appendMetadata(append(b, hpack.HeaderField{Name: "grpc-status", Value: "0"}), trailer)
	}
	s := status.Convert(err)
	b = appendField(b, "grpc-status", strconv.Itoa(int(s.Code())))
	if s.Message() != "" {
		b = appendField(b, "grpc-message", escape(s.Message()))
	}
	if p := s.Proto(); len(p.GetDetails()) > 0 {
		if details, err := proto.Marshal(p); err == nil {
			b = appendField(b, "grpc-status-details-bin", base64.RawStdEncoding.EncodeToString(details))
		}
	}
	return appendMetadata(b, trailer)
}

func appendMetadata(b fields, md metadata.MD) fields {
	for name, values := range md {
		for _, value := range values {
			if strings.HasSuffix(name, "-bin") {
				value = base64.RawStdEncoding.EncodeToString([]byte(value))
			}
			b = appendField(b, strings.ToLower(name), value)
		}
	}
	return b
}

// escape returns a message as grpc-message has it: what is not printable ASCII is in per cent.
func escape(message string) string {
	plain := func(c byte) bool { return c >= ' ' && c <= '~' && c != '%' }
	i := 0
	for i < len(message) && plain(message[i]) {
		i++
	}
	if i == len(message) {
		return message
	}
	var b strings.Builder
	b.WriteString(message[:i])
	for ; i < len(message); i++ {
		if c := message[i]; plain(c) {
			b.WriteByte(c)
		} else {
			const digits = "0123456789ABCDEF"
			b.WriteByte('%')
			b.WriteByte(digits[c>>4])
			b.WriteByte(digits[c&15])
		}
	}
	return b.String()
}

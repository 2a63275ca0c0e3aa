package request

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// maxIdempotencyKey is the longest Idempotency-Key, in bytes.
const maxIdempotencyKey = store.MaxIdempotencyKeyBytes

// Identity identifies a write, so that the state machine can detect duplicates. It is a session with a seq, or
// an idempotency key. Without either, the member assigns one that lasts for the request.
type Identity struct {
	Session, Seq, Ack uint64
	Key               string
}

// Given reports whether the caller supplied an identity, and so may retry safely.
func (id Identity) Given() bool { return id.Session != 0 || id.Key != "" }

// ParseIdentity parses the Trivet-Session and Idempotency-Key headers. A request may have only one
// of them.
func ParseIdentity(h http.Header) (id Identity, p *trivetpb.Problem) {
	sessions, keys := h["Trivet-Session"], h["Idempotency-Key"]
	switch {
	case len(sessions) == 0 && len(keys) == 0:
		return id, nil
	case len(sessions) > 0 && len(keys) > 0:
		return id, Invalid("Trivet-Session and Idempotency-Key are mutually exclusive")
	case len(sessions) > 1:
		return id, Invalid("Trivet-Session is given more than once")
	case len(keys) > 1:
		return id, Invalid("Idempotency-Key is given more than once")
	case len(keys) == 1:
		id.Key = keys[0]
		return id, checkIdempotencyKey(id.Key)
	}
	return parseSession(sessions[0])
}

func checkIdempotencyKey(key string) *trivetpb.Problem {
	if len(key) < 1 || len(key) > maxIdempotencyKey {
		return Invalid("Idempotency-Key has %d characters; it must have 1 to %d", len(key), maxIdempotencyKey)
	}
	for i := range len(key) {
		if key[i] <= ' ' || key[i] > '~' {
			return Invalid("Idempotency-Key must consist of visible ASCII characters, without spaces")
		}
	}
	return nil
}

// parseSession parses `<id>;seq=<n>;ack=<m>`, in this order and without spaces; ack is optional.
func parseSession(text string) (Identity, *trivetpb.Problem) {
	malformed := Invalid("Trivet-Session must be <id>;seq=<n>;ack=<m>, where ack is optional")
	number := func(part, name string) (uint64, bool) {
		digits, ok := strings.CutPrefix(part, name)
		n, isNumber := ParseDigits(digits)
		return n, ok && isNumber && n <= MaxNumber
	}
	var id Identity
	var ok bool
	first, rest, _ := strings.Cut(text, ";")
	if id.Session, ok = number(first, ""); !ok {
		return Identity{}, malformed
	}
	second, third, hasAck := strings.Cut(rest, ";")
	if id.Seq, ok = number(second, "seq="); !ok {
		return Identity{}, malformed
	}
	if hasAck {
		if id.Ack, ok = number(third, "ack="); !ok {
			return Identity{}, malformed
		}
	}
	if wrong := id.wrong(); wrong != "" {
		return Identity{}, Invalid("Trivet-Session: %s", wrong)
	}
	return id, nil
}

// wrong describes the first invalid session field, or returns "".
func (id Identity) wrong() string {
	switch {
	case id.Session == 0:
		return "the session ID is 0; use the one returned by POST /v1/sessions"
	case id.Seq == 0:
		return "seq is 0; it must be at least 1"
	case id.Seq <= id.Ack:
		return "seq " + strconv.FormatUint(id.Seq, 10) + " is not above ack, so it was already acknowledged"
	}
	return ""
}

// BatchWriteKey returns the idempotency key of one write in a batch. The first write uses the
// caller's key itself, so that it conflicts with any other request under that key. The other writes
// append a space and their index: callers' keys have no spaces, so these cannot conflict. If the
// key is too long for that, its hash is used, followed by two spaces, which no other key has.
func BatchWriteKey(key string, first bool, place int) []byte {
	const room = maxIdempotencyKey - len(" 4095")
	b := make([]byte, 0, maxIdempotencyKey)
	switch {
	case first:
		return append(b, key...)
	case len(key) <= room:
		b = append(b, key...)
	default:
		hash := sha256.Sum256([]byte(key))
		b = append(hex.AppendEncode(b, hash[:]), ' ')
	}
	return strconv.AppendInt(append(b, ' '), int64(place), 10)
}

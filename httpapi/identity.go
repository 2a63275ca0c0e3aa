package httpapi

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"

	"trivet/store"
	"trivet/trivetpb"
)

// maxIdempotencyKey is the longest Idempotency-Key, in bytes.
const maxIdempotencyKey = store.MaxIdempotencyKeyBytes

// identity names a write, so that the state machine recognizes a repeat. It is a session with a
// seq, or an idempotency key. If the caller gives neither, the node assigns an identity that lasts
// while it works on the request.
type identity struct {
	session, seq, ack uint64
	key               string
}

// given reports whether the caller named the write, and so may repeat it.
func (id identity) given() bool { return id.session != 0 || id.key != "" }

// parseIdentity parses the Trivet-Session and Idempotency-Key headers. A request may have only one
// of them.
func parseIdentity(h http.Header) (id identity, p *trivetpb.Problem) {
	sessions, keys := h["Trivet-Session"], h["Idempotency-Key"]
	switch {
	case len(sessions) == 0 && len(keys) == 0:
		return id, nil
	case len(sessions) > 0 && len(keys) > 0:
		return id, badRequest("Trivet-Session and Idempotency-Key are mutually exclusive")
	case len(sessions) > 1:
		return id, badRequest("Trivet-Session is given more than once")
	case len(keys) > 1:
		return id, badRequest("Idempotency-Key is given more than once")
	case len(keys) == 1:
		id.key = keys[0]
		return id, checkIdempotencyKey(id.key)
	}
	return parseSession(sessions[0])
}

func checkIdempotencyKey(key string) *trivetpb.Problem {
	if len(key) < 1 || len(key) > maxIdempotencyKey {
		return badRequest("Idempotency-Key has %d characters; it must have 1 to %d", len(key), maxIdempotencyKey)
	}
	for i := range len(key) {
		if key[i] <= ' ' || key[i] > '~' {
			return badRequest("Idempotency-Key must consist of visible ASCII characters, without spaces")
		}
	}
	return nil
}

// parseSession parses `<id>;seq=<n>;ack=<m>`, in this order and without spaces; ack is optional.
func parseSession(text string) (identity, *trivetpb.Problem) {
	malformed := badRequest("Trivet-Session must be <id>;seq=<n>;ack=<m>, where ack is optional")
	number := func(part, name string) (uint64, bool) {
		digits, ok := strings.CutPrefix(part, name)
		n, isNumber := parseDigits(digits)
		return n, ok && isNumber && n <= maxNumber
	}
	var id identity
	var ok bool
	first, rest, _ := strings.Cut(text, ";")
	if id.session, ok = number(first, ""); !ok {
		return identity{}, malformed
	}
	second, third, hasAck := strings.Cut(rest, ";")
	if id.seq, ok = number(second, "seq="); !ok {
		return identity{}, malformed
	}
	if hasAck {
		if id.ack, ok = number(third, "ack="); !ok {
			return identity{}, malformed
		}
	}
	if wrong := id.wrong(); wrong != "" {
		return identity{}, badRequest("Trivet-Session: %s", wrong)
	}
	return id, nil
}

// wrong says which number of a session is invalid, "" if none is.
func (id identity) wrong() string {
	switch {
	case id.session == 0:
		return "the session ID is 0; use the one returned by POST /v1/sessions"
	case id.seq == 0:
		return "seq is 0; it must be at least 1"
	case id.seq <= id.ack:
		return "seq " + strconv.FormatUint(id.seq, 10) + " is not above ack, so it was already acknowledged"
	}
	return ""
}

// parseIdentityAndGuards parses the identity and the guards of a write. The caller relies on both,
// so they are parsed for every write, in this one place. A call that does not take them refuses
// them with refuseIdentityAndGuards.
func (c *call) parseIdentityAndGuards() (p *trivetpb.Problem) {
	if c.id, p = parseIdentity(c.r.Header); p != nil {
		return p
	}
	c.guards, p = parseGuardHeaders(c.r.Header)
	return p
}

// refuseGuards refuses guards on a call that has nothing to guard.
func (c *call) refuseGuards() *trivetpb.Problem {
	if len(c.guards) > 0 {
		return badRequest("Trivet-Guard and Trivet-Owner cannot be used with this call")
	}
	return nil
}

// refuseIdentityAndGuards refuses both.
func (c *call) refuseIdentityAndGuards() *trivetpb.Problem {
	switch {
	case c.id.session != 0:
		return badRequest("Trivet-Session cannot be used with this call")
	case c.id.key != "":
		return badRequest("Idempotency-Key cannot be used with this call")
	}
	return c.refuseGuards()
}

// stamp adds the request's guards and identity, and the member's value limit, to a command, and returns it.
func (c *call) stamp(command *trivetpb.Command) *trivetpb.Command {
	command.Guards = c.guards
	switch {
	case c.id.key != "":
		command.Fingerprint = callFingerprint(command)
		command.IdempotencyKey = []byte(c.id.key)
	case c.id.session != 0:
		command.Session, command.Seq, command.Ack = c.id.session, c.id.seq, c.id.ack
	}
	if op := command.GetOp(); op != nil {
		store.LimitPatches(op, c.srv.limits)
	}
	return command
}

// batchWriteKey returns the idempotency key of one write in a batch. The first write uses the
// caller's key itself, so that it conflicts with any other request under that key. The other writes
// append a space and their index: callers' keys have no spaces, so these cannot conflict. If the
// key is too long for that, its hash is used, followed by two spaces, which no other key has.
func batchWriteKey(key string, first bool, place int) []byte {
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

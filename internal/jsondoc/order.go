package jsondoc

import (
	"bytes"
	"encoding/binary"
)

// The Append functions encode a value of a valid document, and report whether the value is of the type that the
// function encodes. For one type, encodings sort bytewise as the values do, equal values have equal encodings,
// and no encoding is a prefix of another. Concatenated encodings therefore sort as tuples.

// The limits of the numbers that AppendDecimal accepts.
const (
	MaxDigits   = 38
	MaxExponent = 308
)

// TextEnd terminates an encoded string. With TextEnd removed, the encoding of a string s is a prefix of the
// encoding of every string that starts with s.
const TextEnd = "\x00\x01"

// AppendText encodes a string so that encodings sort in the order of its bytes. With fold, ASCII letters
// compare without regard to case.
func AppendText(out, value []byte, fold bool) ([]byte, bool) {
	if value[0] != '"' {
		return out, false
	}
	if !fold && bytes.IndexByte(value, '\\') < 0 { // only an escape can produce a zero byte
		return append(append(out, value[1:len(value)-1]...), TextEnd...), true
	}
	start := len(out)
	out = AppendUnquoted(out, value)
	for i := start; fold && i < len(out); i++ {
		if 'A' <= out[i] && out[i] <= 'Z' {
			out[i] |= 0x20
		}
	}
	if text := out[start:]; bytes.IndexByte(text, 0) >= 0 {
		out = append(out[:start], bytes.ReplaceAll(text, []byte{0}, []byte{0, 0xff})...)
	}
	return append(out, TextEnd...), true
}

// AppendBoolean encodes false before true.
func AppendBoolean(out, value []byte) ([]byte, bool) {
	switch value[0] {
	case 'f':
		return append(out, 0), true
	case 't':
		return append(out, 1), true
	}
	return out, false
}

// AppendDecimal encodes a number, or a string that holds one, exactly. It must have at most MaxDigits
// significant digits, and in scientific notation an exponent within ±MaxExponent.
func AppendDecimal(out, value []byte) ([]byte, bool) {
	const negative, zero, positive = 1, 2, 3
	if value[0] == '"' {
		value = unquote(value)
	}
	if scanNumber(value, 0) != len(value) {
		return out, false
	}
	mantissa, minus := bytes.CutPrefix(value, []byte("-"))
	var exponent int64
	first, last, point := -1, -1, -1 // the first and last significant digits, and the decimal point
	for i, c := range mantissa {
		if c|0x20 == 'e' {
			mantissa, exponent = mantissa[:i], parseExponent(mantissa[i+1:])
			break
		}
		if c == '.' {
			point = i
		} else if c != '0' {
			if last = i; first < 0 {
				first = i
			}
		}
	}
	if first < 0 {
		return append(out, zero), true
	}
	if point < 0 {
		point = len(mantissa)
	}
	if exponent += int64(point - first); first < point {
		exponent--
	}
	before, after := mantissa[first:last+1], []byte(nil)
	if first < point && point < last {
		before, after = mantissa[first:point], mantissa[point+1:last+1]
	}
	if len(before)+len(after) > MaxDigits || exponent < -MaxExponent || exponent > MaxExponent {
		return out, false
	}
	start := len(out)
	out = binary.BigEndian.AppendUint16(append(out, positive), uint16(exponent+MaxExponent))
	out = append(append(append(out, before...), after...), 0)
	if minus {
		for i := start; i < len(out); i++ {
			out[i] = ^out[i]
		}
		out[start] = negative
	}
	return out, true
}

// parseExponent parses a signed exponent. It saturates at a value too large for any mantissa's digits to bring
// back into range.
func parseExponent(b []byte) (n int64) {
	for _, c := range bytes.TrimLeft(b, "+-") {
		n = min(n*10+int64(c-'0'), 1<<40)
	}
	if b[0] == '-' {
		return -n
	}
	return n
}

// AppendScalar encodes a string, number, boolean or null for comparisons. The first byte identifies
// the JSON type, and only encodings of one type have a meaningful order.
func AppendScalar(out, value []byte) ([]byte, bool) {
	switch value[0] {
	case '{', '[':
		return out, false
	case 'n':
		return append(out, 'n'), true
	case '"':
		return AppendText(append(out, 's'), value, false)
	case 't', 'f':
		return AppendBoolean(append(out, 'b'), value)
	}
	return AppendDecimal(append(out, 'd'), value)
}

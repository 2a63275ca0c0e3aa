package request

import (
	"encoding/base64"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/internal/units"
	"trivet/store"
)

// Query is a parsed query string. It contains no unknown parameters, and only prefixesParam may be repeated.
type Query struct {
	params []param
	// Timeout is the value of ?timeout=, or its default.
	Timeout time.Duration
}

type param struct{ name, value string }

// ParseQuery parses a raw query string. It accepts the parameters in known, plus timeout. An unknown or
// repeated parameter is an error that names it, so that a typo is not silently ignored.
func ParseQuery(raw string, known []string) (Query, *trivetpb.Problem) {
	q := Query{Timeout: DefaultTimeout}
	for raw != "" {
		var pair string
		pair, raw, _ = strings.Cut(raw, "&")
		if pair == "" {
			continue
		}
		if strings.IndexByte(pair, ';') >= 0 {
			// Some parsers treat ';' as a separator and some do not.
			return q, Invalid("the query has a bare ';', write it as %%3B")
		}
		rawName, rawValue, _ := strings.Cut(pair, "=")
		name, err := url.QueryUnescape(rawName)
		if err != nil {
			return q, Invalid("the query has a malformed percent-escape")
		}
		value, err := url.QueryUnescape(rawValue)
		if err != nil {
			return q, Invalid("parameter %s has a malformed percent-escape", strictjson.Shown(name))
		}
		if name != "timeout" && !slices.Contains(known, name) {
			return q, Invalid("unknown parameter %s", strictjson.Shown(name))
		}
		if name != prefixesParam && q.Has(name) {
			return q, Invalid("parameter %s is given more than once", name)
		}
		q.params = append(q.params, param{name, value})
	}
	return q, q.parseTimeout()
}

func (q *Query) parseTimeout() *trivetpb.Problem {
	d, ok, p := q.Duration("timeout")
	if p != nil || !ok {
		return p
	}
	if d > MaxTimeout {
		return Invalid("parameter timeout is %v; the maximum is %v", d, MaxTimeout)
	}
	q.Timeout = d
	return nil
}

// Get returns the value of a parameter, and whether it is given.
func (q *Query) Get(name string) (string, bool) {
	for _, p := range q.params {
		if p.name == name {
			return p.value, true
		}
	}
	return "", false
}

// Has reports whether any of the parameters is given.
func (q *Query) Has(names ...string) bool {
	return slices.ContainsFunc(q.params, func(p param) bool { return slices.Contains(names, p.name) })
}

// Duration returns a parameter that is a positive duration, in the syntax of units.ParseDuration, and whether
// it is given.
func (q *Query) Duration(name string) (time.Duration, bool, *trivetpb.Problem) {
	text, ok := q.Get(name)
	if !ok {
		return 0, false, nil
	}
	d, err := units.ParseDuration(text)
	if err != nil {
		return 0, false, Invalid(`parameter %s is not a duration such as "1.5s" or "200ms"`, name)
	}
	if d <= 0 {
		return 0, false, Invalid("parameter %s must be more than zero", name)
	}
	return d, true, nil
}

// Uint returns a parameter that is an integer from least to most. Only decimal digits are accepted.
func (q *Query) Uint(name string, least, most uint64) (uint64, bool, *trivetpb.Problem) {
	text, ok := q.Get(name)
	if !ok {
		return 0, false, nil
	}
	n, ok := ParseDigits(text)
	if !ok || n < least || n > most {
		return 0, false, Invalid("parameter %s must be a whole number from %d to %d", name, least, most)
	}
	return n, true, nil
}

// int64 returns a parameter that is a signed integer, or nil if it is not given.
func (q *Query) int64(name string) (*int64, *trivetpb.Problem) {
	text, ok := q.Get(name)
	if !ok {
		return nil, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return nil, Invalid("parameter %s must be a whole number from %d to %d", name, math.MinInt64, math.MaxInt64)
	}
	return &n, nil
}

// Bool returns the value of a parameter that must be "true" or "false", in any case, because Python writes
// "True". An absent parameter is false.
func (q *Query) Bool(name string) (bool, *trivetpb.Problem) {
	text, ok := q.Get(name)
	switch {
	case !ok, strings.EqualFold(text, "false"):
		return false, nil
	case strings.EqualFold(text, "true"):
		return true, nil
	}
	return false, Invalid("parameter %s must be true or false", name)
}

// Bytes returns a parameter that is given as text, or as base64 under its name with the suffix 64.
// It refuses both together.
func (q *Query) Bytes(name string) (value []byte, ok bool, _ *trivetpb.Problem) {
	text, isText := q.Get(name)
	coded, isCoded := q.Get(name + "64")
	switch {
	case isText && isCoded:
		return nil, false, Invalid("parameters %s and %s64 are mutually exclusive", name, name)
	case isText:
		return []byte(text), true, nil
	case isCoded:
		value, ok := decodeBase64(coded)
		if !ok {
			return nil, false, Invalid("parameter %s64 is not standard base64 (a + in a query is written %%2B)", name)
		}
		return value, true, nil
	}
	return nil, false, nil
}

// ParseDigits parses a decimal number. It refuses signs, spaces and leading zeros, so each number
// has exactly one form.
func ParseDigits(text string) (uint64, bool) {
	if text == "" || text[0] == '+' || (text[0] == '0' && len(text) > 1) {
		return 0, false
	}
	n, err := strconv.ParseUint(text, 10, 64)
	return n, err == nil
}

var base64Strict = base64.StdEncoding.Strict()

// decodeBase64 decodes standard base64 with padding. It refuses line breaks, which the standard
// library would ignore.
func decodeBase64(text string) ([]byte, bool) {
	if strings.ContainsAny(text, "\r\n") {
		return nil, false
	}
	b, err := base64Strict.DecodeString(text)
	return b, err == nil
}

// ListLimit parses ?limit=, the page size of a listing. It returns DefaultLimit if the parameter is absent.
func (q *Query) ListLimit() (int, *trivetpb.Problem) {
	limit, ok, p := q.Uint("limit", 1, MaxLimit)
	if !ok {
		limit = DefaultLimit
	}
	return int(limit), p
}

// AfterName parses ?cursor= for lists ordered by name. It returns the last name on the previous page, or "" for
// the first page.
func (q *Query) AfterName() (string, *trivetpb.Problem) {
	text, given := q.Get("cursor")
	name, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if given && (err != nil || len(name) == 0 || len(name) > store.MaxLockNameBytes) {
		return "", Invalid("parameter cursor is invalid: use the next value of the previous page")
	}
	return string(name), nil
}

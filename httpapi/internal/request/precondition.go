package request

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
)

// Match is the value of an If-Match or If-None-Match header.
type Match struct {
	Given bool
	// any is set for `*`. Otherwise tags has the entity tags, without their quotes.
	any  bool
	tags []string
}

// parseMatch parses the named header: `*` or a list of entity tags, which may be spread over
// several lines. Weak tags are accepted, because proxies such as nginx make tags weak when they
// compress a response, and the revision in the tag stays the same.
func parseMatch(h http.Header, name string) (Match, *trivetpb.Problem) {
	values := h[name]
	if len(values) == 0 {
		return Match{}, nil
	}
	rest := strings.Trim(strings.Join(values, ","), " \t")
	if rest == "*" {
		return Match{Given: true, any: true}, nil
	}
	m := Match{Given: true}
	for rest != "" {
		if rest[0] == ',' { // empty elements are allowed
			rest = strings.TrimLeft(rest[1:], " \t")
			continue
		}
		quoted, ok := strings.CutPrefix(strings.TrimPrefix(rest, "W/"), `"`)
		tag, behind, closed := strings.Cut(quoted, `"`)
		behind = strings.TrimLeft(behind, " \t")
		if !ok || !closed || (behind != "" && behind[0] != ',') {
			m.tags = nil
			break
		}
		m.tags, rest = append(m.tags, tag), behind
	}
	if len(m.tags) == 0 {
		return Match{}, Invalid(`%s must be a quoted "<revision>" as in ETag, or *`, name)
	}
	return m, nil
}

// MatchesTag reports whether the header is `*` or lists entityTag, by the weak comparison of RFC 9110, section
// 8.8.3.2.
func (m Match) MatchesTag(entityTag string) bool {
	return m.any || slices.Contains(m.tags, strings.Trim(entityTag, `"`))
}

// MatchesRevision reports whether the header is `*` or lists an entity tag for modRevision, with or without the
// JSON suffix.
func (m Match) MatchesRevision(modRevision uint64) bool {
	return m.any || slices.ContainsFunc(m.tags, func(tag string) bool {
		n, ok := taggedRevision(tag)
		return ok && n == modRevision
	})
}

// ParseMatches parses If-Match and If-None-Match, which are mutually exclusive. It rejects an If-Match tag that
// is not a revision, because such a tag could never match.
func ParseMatches(h http.Header) (ifMatch, ifNoneMatch Match, p *trivetpb.Problem) {
	if ifMatch, p = parseMatch(h, "If-Match"); p != nil {
		return
	}
	if ifNoneMatch, p = parseMatch(h, "If-None-Match"); p != nil {
		return
	}
	for _, tag := range ifMatch.tags {
		if _, ok := taggedRevision(tag); !ok {
			p = Invalid(`If-Match must be a quoted "<revision>" as in ETag, or *, not %s`, strictjson.Shown(tag))
			return
		}
	}
	if ifMatch.Given && ifNoneMatch.Given {
		p = Invalid("If-Match and If-None-Match are mutually exclusive")
	}
	return
}

// Precondition returns the precondition in the If-Match or If-None-Match header of a write, or nil if neither
// is present.
func Precondition(h http.Header) (*trivetpb.Precondition, *trivetpb.Problem) {
	ifMatch, ifNoneMatch, p := ParseMatches(h)
	switch {
	case p != nil:
		return nil, p
	case ifMatch.any:
		return &trivetpb.Precondition{Kind: trivetpb.Precondition_EXISTS}, nil
	case ifMatch.Given:
		revision, _ := taggedRevision(ifMatch.tags[0])
		for _, tag := range ifMatch.tags[1:] {
			if n, _ := taggedRevision(tag); n != revision {
				return nil, Invalid("If-Match on a write must have exactly one revision")
			}
		}
		return &trivetpb.Precondition{Kind: trivetpb.Precondition_MOD_REVISION, ModRevision: revision}, nil
	case ifNoneMatch.any:
		return &trivetpb.Precondition{Kind: trivetpb.Precondition_ABSENT}, nil
	case ifNoneMatch.Given:
		return nil, Invalid("If-None-Match on a write must be *")
	}
	return nil, nil
}

// NoPrecondition rejects If-Match and If-None-Match, for endpoints that do not support them. Ignoring them
// would silently make a conditional request unconditional.
func NoPrecondition(h http.Header) *trivetpb.Problem {
	for _, name := range []string{"If-Match", "If-None-Match"} {
		if len(h[name]) > 0 {
			return Invalid("%s is not supported here", name)
		}
	}
	return nil
}

// jsonTag is the suffix of the ETag of an item's JSON representation. The raw and JSON representations need
// different tags, or a cache could serve one to a client that asked for the other.
const jsonTag = "-json"

// EntityTag returns the ETag of an item in the given media type.
func EntityTag(modRevision uint64, mediaType string) string {
	b := make([]byte, 0, 32)
	b = append(b, '"')
	b = strconv.AppendUint(b, modRevision, 10)
	if mediaType == media.JSON {
		b = append(b, jsonTag...)
	}
	return string(append(b, '"'))
}

// taggedRevision returns the revision in an entity tag, which is given without its quotes.
func taggedRevision(tag string) (uint64, bool) {
	n, ok := ParseDigits(strings.TrimSuffix(tag, jsonTag))
	return n, ok && n > 0 && n <= MaxNumber
}

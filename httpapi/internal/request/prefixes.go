package request

import (
	"bytes"
	"fmt"
	"iter"
	"slices"

	"trivet/httpapi/internal/media"
	"trivet/internal/prefix"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// prefixesParam is given once for each prefix of a stream that has several. It is not a repeated ?prefix=, which must
// remain an error for a deletion or a watch.
const prefixesParam = "prefixes"

// maxPrefixes bounds the work of counting a stream's keys, which at an old revision grows with the history for each prefix.
const maxPrefixes = 1000

// parsePrefixes sets rq.prefixes. rq.keys stays the whole key space.
func (rq *Range) parsePrefixes(q *Query, stream bool) *trivetpb.Problem {
	var given []string
	for _, p := range q.params {
		if p.name == prefixesParam {
			given = append(given, p.value)
		}
	}
	switch {
	case given == nil:
		return nil
	case !stream:
		return Invalid("prefixes requires a stream: send Accept: %s", media.NDJSON)
	case q.Has("prefix", "prefix64", "start", "start64", "end", "end64", "delimiter"):
		return Invalid("prefixes cannot be used with prefix, start, end or delimiter")
	case slices.Contains(given, ""):
		return Invalid("one of the prefixes is empty, which would select every key")
	case len(given) > maxPrefixes:
		return &trivetpb.Problem{Code: trivetpb.Code_TOO_LARGE, Detail: fmt.Sprintf("%d prefixes are given, but the limit is %d", len(given), maxPrefixes), Limit: maxPrefixes}
	}
	for _, p := range prefix.Disjoint(given) {
		if len(p) > maxKeyBytes {
			return &trivetpb.Problem{Code: trivetpb.Code_BAD_KEY, Detail: "one of the prefixes is longer than any key"}
		}
		rq.prefixes = append(rq.prefixes, store.PrefixRange([]byte(p)))
	}
	if rq.reverse {
		slices.Reverse(rq.prefixes)
	}
	return nil
}

// Selected returns the ranges that the request reads: that of each of its prefixes, or else its only one.
func (rq *Range) Selected() []*trivetpb.KeyRange {
	if rq.prefixes != nil {
		return rq.prefixes
	}
	return []*trivetpb.KeyRange{rq.keys}
}

// remaining yields the parts of the selected ranges that follow the cursor or ?after=, in listing order.
func (rq *Range) remaining() iter.Seq[*trivetpb.KeyRange] {
	return func(yield func(*trivetpb.KeyRange) bool) {
		if rq.prefixes == nil {
			yield(rq.from)
		}
		for _, keys := range rq.prefixes {
			part := &trivetpb.KeyRange{Start: keys.Start, End: keys.End}
			if bytes.Compare(rq.from.Start, part.Start) > 0 {
				part.Start = rq.from.Start
			}
			if len(rq.from.End) > 0 && (len(part.End) == 0 || bytes.Compare(rq.from.End, part.End) < 0) {
				part.End = rq.from.End
			}
			if (len(part.End) == 0 || bytes.Compare(part.Start, part.End) < 0) && !yield(part) {
				return
			}
		}
	}
}

package request

import (
	"net/http"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
)

// Watch holds the parameters of GET /v1/watch.
type Watch struct {
	Keys *trivetpb.KeyRange
	// From is the first revision to send. Unless Oldest is set, 0 means the revision after the current one.
	From uint64
	// Oldest is set if the changes begin with the oldest revision that is retained.
	Oldest bool
	// Initial is set if the current items are sent before the changes.
	Initial bool
	// Once is set if the response ends with the synced frame.
	Once bool
	// Prev is set if events include the previous item.
	Prev bool
}

// ParseWatch parses the query and headers of GET /v1/watch.
func ParseWatch(q *Query, h http.Header) (wq Watch, p *trivetpb.Problem) {
	if wq.Keys, p = parseWatched(q); p != nil {
		return
	}
	if wq.From, _, p = q.Uint("from_revision", 1, MaxNumber); p != nil {
		return
	}
	if wq.Oldest, p = q.Bool("oldest"); p != nil {
		return
	}
	if wq.Initial, p = q.Bool("initial"); p != nil {
		return
	}
	if wq.Oldest && (wq.Initial || wq.From != 0) {
		return wq, Invalid("oldest cannot be used with from_revision or initial")
	}
	if wq.Initial && wq.From != 0 {
		return wq, Invalid("from_revision cannot be used with initial, whose changes follow the items")
	}
	if q.Has("follow") {
		follow, p := q.Bool("follow")
		if p != nil {
			return wq, p
		}
		wq.Once = !follow
	}
	if wq.Prev, p = q.Bool("prev"); p != nil {
		return
	}
	// Last-Event-ID overrides the query's starting point: when a browser's EventSource reconnects, it sends the
	// same URL, and this header holds the last revision that it received.
	if last := h.Get("Last-Event-ID"); last != "" {
		n, ok := ParseDigits(last)
		if !ok || n >= MaxNumber {
			return wq, Invalid("Last-Event-ID %s is not a revision", strictjson.Shown(last))
		}
		wq.From, wq.Oldest, wq.Initial = n+1, false, false
	}
	return wq, nil
}

// parseWatched parses which keys to watch: a single key, or a range.
func parseWatched(q *Query) (*trivetpb.KeyRange, *trivetpb.Problem) {
	key, ok, p := q.Bytes("key")
	if p != nil {
		return nil, p
	}
	if !ok {
		keys, _, p := parseKeyRange(q)
		return keys, p
	}
	if q.Has("prefix", "prefix64", "start", "start64", "end", "end64") {
		return nil, Invalid("key and prefix, start or end are mutually exclusive")
	}
	if p := CheckKey(string(key)); p != nil {
		return nil, p
	}
	return &trivetpb.KeyRange{Start: key, End: append(key[:len(key):len(key)], 0)}, nil
}

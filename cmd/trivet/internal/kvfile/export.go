package kvfile

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"trivet/internal/prefix"
	"trivet/store"
)

// exportedKey is one line of Export's output, in the format that Read reads.
type exportedKey struct {
	Key     *string `json:"key,omitempty"`
	Key64   []byte  `json:"key64,omitempty"`
	Value   *string `json:"value,omitempty"`
	Value64 []byte  `json:"value64,omitempty"`
	TTL     string  `json:"ttl,omitempty"`

	ExpiresAt time.Time `json:"trivet_expires_at,omitzero"`
	Evictable bool      `json:"evictable,omitempty"`
}

// ExportStart is the prefix of every non-empty output of Export.
const ExportStart = `{"key`

// Exported counts the keys that Export has visited.
type Exported struct {
	// Keys is the number of keys written. LeftOut is the number skipped because they belong to a lock or a
	// pool.
	Keys, LeftOut uint64
	// Empty lists the prefixes under which no key was written.
	Empty []string
}

// Export writes the keys with any of the prefixes, in order, as JSON Lines for Read. Each has its expiry: a fixed time,
// the rest of a TTL that pauses, or a whole real-time TTL and the time at which it ends. It leaves out the keys of locks and of
// pools; loading a pool's keys would prevent creating that pool again.
func Export(w io.Writer, view *store.View, prefixes ...string) (n Exported, err error) {
	out := bufio.NewWriter(w)
	lines := json.NewEncoder(out)
	lines.SetEscapeHTML(false)
	nowMS := uint64(time.Now().UnixMilli())
	n.Empty = slices.Clone(prefixes)
	for item := range itemsUnder(view, prefixes) {
		if view.OfLockOrPool(item) {
			n.LeftOut++
			continue
		}
		line := exportedKey{Evictable: item.Evictable}
		line.Key, line.Key64 = textOrBinary(item.Key)
		line.Value, line.Value64 = textOrBinary(string(item.Value))
		if ms := view.FixedExpiryMS(item.Lease); ms != 0 {
			line.ExpiresAt = time.UnixMilli(int64(ms)).UTC()
		} else if view.DeadlineMS(item.Lease) != 0 {
			line.TTL = FormatTTL(Pair{TTL: time.Duration(view.RenewableTTLMS(item.Lease)) * time.Millisecond, RealTime: true})
			line.ExpiresAt = time.UnixMilli(int64(view.ExpiresAtMS(item.Lease, nowMS))).UTC()
		} else if view.RenewableTTLMS(item.Lease) != 0 { // an overdue key is exported too, because a delayed job becomes ready only when its key expires
			line.TTL = fmt.Sprintf("%dms", min(max(view.ExpiresAtMS(item.Lease, 0), 1), store.MaxTTLMS))
		}
		if err := lines.Encode(line); err != nil {
			return n, err
		}
		n.Keys++
		n.Empty = slices.DeleteFunc(n.Empty, func(prefix string) bool { return strings.HasPrefix(item.Key, prefix) })
	}
	return n, out.Flush()
}

// itemsUnder returns the items with any of the prefixes, each once, even if the prefixes overlap.
func itemsUnder(view *store.View, prefixes []string) iter.Seq[store.Item] {
	return func(yield func(store.Item) bool) {
		for _, p := range prefix.Disjoint(prefixes) {
			for item := range view.Range(store.PrefixRange([]byte(p)), store.RangeOptions{}) {
				if !yield(item) {
					return
				}
			}
		}
	}
}

func textOrBinary(s string) (*string, []byte) {
	if utf8.ValidString(s) {
		return &s, nil
	}
	return nil, []byte(s)
}

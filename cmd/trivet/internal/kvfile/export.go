package kvfile

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"time"
	"unicode/utf8"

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
}

// Export writes the keys with a prefix as JSON Lines for Read, each with its expiry: a fixed time, the rest of a
// TTL that pauses, or a whole real-time TTL and the time at which it ends. It leaves out the keys of locks and of
// pools; loading a pool's keys would prevent creating that pool again.
func Export(w io.Writer, view *store.View, prefix string) (n Exported, err error) {
	out := bufio.NewWriter(w)
	lines := json.NewEncoder(out)
	lines.SetEscapeHTML(false)
	nowMS := uint64(time.Now().UnixMilli())
	for item := range view.Range(store.PrefixRange([]byte(prefix)), store.RangeOptions{}) {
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
			line.TTL = fmt.Sprintf("%dms", min(max(view.ExpiresAtMS(item.Lease, 0), store.MinTTLMS), store.MaxTTLMS))
		}
		if err := lines.Encode(line); err != nil {
			return n, err
		}
		n.Keys++
	}
	return n, out.Flush()
}

func textOrBinary(s string) (*string, []byte) {
	if utf8.ValidString(s) {
		return &s, nil
	}
	return nil, []byte(s)
}

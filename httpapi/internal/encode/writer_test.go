package encode

import (
	"encoding/json"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/media"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// sender is an Output that sends the buffer whenever it may, and fails once it has sent limit bytes.
type sender struct {
	buf            Buffer
	sent           []byte
	limit, longest int
}

func (s *sender) Room(int) bool  { return len(s.sent) < s.limit }
func (s *sender) Spare(int) bool { return false }

func (s *sender) Spill() bool {
	s.longest = max(s.longest, len(s.buf.B))
	s.sent, s.buf.B = append(s.sent, s.buf.B...), nil
	return len(s.sent) < s.limit
}

func (s *sender) RemainingMS(*trivetpb.Op, *trivetpb.Result) uint64 { return 0 }

func TestWriterFlushesListsIncrementallyAndStopsOnWriteFailure(t *testing.T) {
	const n = 1000
	item := &trivetpb.Item{Key: []byte("k\xff"), Value: []byte("\"\n")}
	ranged := &trivetpb.Result{Result: &trivetpb.Result_Range{Range: &trivetpb.RangeResult{Items: slices.Repeat([]*trivetpb.Item{item}, n)}}}
	for field, write := range map[string]func(*Writer){
		"items": func(w *Writer) { w.Result(nil, ranged) },
		"results": func(w *Writer) {
			w.Batch(1, n, func(int) { w.BatchResult(nil, &trivetpb.Result{}) })
		},
		"keys64":     func(w *Writer) { w.Lease(&store.LeaseInfo{}, slices.Repeat([]string{"\xff"}, n), false) },
		"leases":     func(w *Writer) { w.Leases(1, make([]store.LeaseInfo, n), true) },
		"locks":      func(w *Writer) { w.Locks(1, make([]store.LockInfo, n), true) },
		"sessions":   func(w *Writer) { w.Sessions(1, make([]store.SessionInfo, n), true) },
		"queues":     func(w *Writer) { w.Queues(1, make([]store.QueueInfo, n), true) },
		"jobs":       func(w *Writer) { w.Jobs(1, make([]store.JobInfo, n), []byte("last")) },
		"pools":      func(w *Writer) { w.Pools(1, make([]store.PoolInfo, n)) },
		"followers":  func(w *Writer) { w.Pool(&PoolDetails{Followers: make([]Follower, n)}) },
		"partitions": func(w *Writer) { w.Instance(&store.InstanceInfo{}, make([]store.OwnershipInfo, n), n) },
		"quotas":     func(w *Writer) { w.Quotas(make([]store.PrefixQuota, n), nil, nil) },
	} {
		t.Run(field, func(t *testing.T) {
			send := func(limit int) *sender {
				s := &sender{limit: limit}
				write(&Writer{Buf: &s.buf, MediaType: media.JSON, Out: s})
				s.Spill()
				return s
			}
			whole := send(math.MaxInt)
			var fields map[string]json.RawMessage
			require.NoError(t, json.Unmarshal(whole.sent, &fields))
			var list []json.RawMessage
			require.NoError(t, json.Unmarshal(fields[field], &list))
			require.Len(t, list, n)
			require.Less(t, whole.longest, 500)
			require.Less(t, len(send(500).sent), 1000)
		})
	}
}

package httpapi

import (
	"encoding/json"
	"net/http"
	"slices"

	"trivet/store"
	"trivet/trivetpb"
)

// A follower is a load balancer, or anything else that applies the state of a pool. It reports the
// revision up to which it has done so, in its own key with a ttl. A request that waits for a drain
// reads these keys, so a follower that has died delays it by no more than its ttl.

// The keys under which the state of a pool is published.
func poolKey(pool, part string) string   { return "pools/" + pool + "/" + part }
func instanceKey(pool, id string) string { return poolKey(pool, "instances/"+id) }
func followerKey(pool, id string) string { return poolKey(pool, "followers/"+id) }

// followerBytes is the maximum size of a follower's report.
const followerBytes = 512 << 10

// followerReport is the value of a follower's key.
type followerReport struct {
	// Revision is complete: no instance that was drained by then has requests in flight. Released
	// versions read only this field.
	Revision uint64 `json:"revision"`
	// Applied is a later revision that is complete except for the instances in Busy.
	Applied uint64   `json:"applied,omitzero"`
	Busy    []string `json:"busy,omitzero"`
	// Moving lists the releasing partitions that have requests in flight at Applied. It is nil unless
	// the follower holds new requests for releasing partitions.
	Moving []uint32       `json:"moving,omitzero"`
	Down   []downInstance `json:"down,omitzero"`
}

// downInstance is a ready instance to which a follower sends no requests.
type downInstance struct {
	Instance string `json:"instance"`
	Reason   string `json:"reason"`
}

// follower is a follower as its key describes it.
type follower struct {
	id string
	followerReport
}

// applied returns the latest revision that the follower routes by.
func (f *follower) applied() uint64 { return max(f.Revision, f.Applied) }

// finished reports whether the follower is done with an instance that was drained at the revision.
func (f *follower) finished(instance string, revision uint64) bool {
	return f.Revision >= revision || f.Applied >= revision && !slices.Contains(f.Busy, instance)
}

// appendFollower appends a follower as an element of its pool's list.
func appendFollower(b []byte, f *follower) []byte {
	b = appendText(append(b, '{'), "id", f.id)
	b = appendNumber(b, `,"revision":`, f.applied())
	if len(f.Down) > 0 {
		down, _ := json.Marshal(f.Down) // strings always encode
		b = append(append(b, `,"down":`...), down...)
	}
	return append(b, '}')
}

// followersOf returns the pool's followers, ordered by id.
func followersOf(data *store.Store, pool string) ([]follower, error) {
	v, err := data.View(0)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return followersIn(v, pool), nil
}

func followersIn(v *store.View, pool string) (all []follower) {
	prefix := followerKey(pool, "")
	for it := range v.Range(store.PrefixRange([]byte(prefix)), store.RangeOptions{}) {
		f := follower{id: it.Key[len(prefix):]}
		// A follower with an invalid value has applied nothing.
		_ = json.Unmarshal(it.Value, &f.followerReport)
		all = append(all, f)
	}
	return all
}

// putFollower serves PUT /v1/pools/{pool}/followers/{id}.
func (s *Server) putFollower(c *call) *trivetpb.Problem {
	pool, id, p := c.poolMember("follower")
	if p != nil {
		return p
	}
	report, ttlMS, p := decodeFollower(c.readJSON)
	if p != nil {
		return p
	}
	value, _ := json.Marshal(report) // numbers and strings always encode
	if p := s.gate.AwaitLevel(c.begin(), store.LevelPools, "pools"); p != nil {
		return p
	}
	op := &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{
		If: []*trivetpb.Compare{{
			Key: []byte(poolKey(pool, "settings")), Target: trivetpb.Compare_VERSION, Relation: trivetpb.Compare_NOT_EQUAL,
		}},
		Then: []*trivetpb.Op{{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{
			Key: []byte(followerKey(pool, id)), Value: value, TtlMs: ttlMS,
		}}}},
	}}}
	result, p := c.proposeOp(op)
	if p != nil {
		return p
	}
	if !result.GetTxn().GetSucceeded() {
		return noPool(pool)
	}
	b := appendText([]byte{'{'}, "id", id)
	b = appendNumber(b, `,"revision":`, report.Revision)
	b = appendDuration(b, `,"ttl":`, ttlMS)
	c.answer(http.StatusOK, jsonType, append(b, '}', '\n'))
	return nil
}

// deleteFollower serves DELETE /v1/pools/{pool}/followers/{id}. Drains no longer wait for the
// follower.
func (s *Server) deleteFollower(c *call) *trivetpb.Problem {
	pool, id, p := c.poolMember("follower")
	if p != nil {
		return p
	}
	if p := c.noBody(); p != nil {
		return p
	}
	result, p := c.proposeOp(&trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Key: []byte(followerKey(pool, id))}}})
	if p != nil {
		return p
	}
	b := appendNumber(nil, `{"deleted":`, result.GetDelete().GetDeleted())
	b = appendNumber(b, `,"revision":`, c.revision)
	c.answer(http.StatusOK, jsonType, append(b, '}', '\n'))
	return nil
}

// followersBehind returns the number of the pool's followers, how many of them have not applied
// the last change of an instance, and how many instances any of them reports as down.
func followersBehind(v *store.View, pool string) (all, behind, down int) {
	followers := followersIn(v, pool)
	if len(followers) == 0 {
		return 0, 0, 0
	}
	last := uint64(0)
	for it := range v.Range(store.PrefixRange([]byte(instanceKey(pool, ""))), store.RangeOptions{}) {
		last = max(last, it.ModRevision)
	}
	instances := map[string]bool{}
	for _, f := range followers {
		for _, d := range f.Down {
			instances[d.Instance] = true
		}
		if f.applied() < last {
			behind++
		}
	}
	return len(followers), behind, len(instances)
}

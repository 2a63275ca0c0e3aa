package httpapi

import (
	"encoding/json"
	"net/http"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/request"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// A follower is a consumer of a pool's state, such as a load balancer. It reports its applied revision in a key
// with a TTL. Drain requests wait on these keys, so a dead follower delays them by at most its TTL.

// poolKey, instanceKey and followerKey return the keys under which the state of a pool is published.
func poolKey(pool, part string) string   { return "pools/" + pool + "/" + part }
func instanceKey(pool, id string) string { return poolKey(pool, "instances/"+id) }
func followerKey(pool, id string) string { return poolKey(pool, "followers/"+id) }

// followersOf returns the pool's followers, ordered by id.
func followersOf(data *store.Store, pool string) ([]encode.Follower, error) {
	v, err := data.View(0)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return followersIn(v, pool), nil
}

func followersIn(v *store.View, pool string) (all []encode.Follower) {
	prefix := followerKey(pool, "")
	for it := range v.Range(store.PrefixRange([]byte(prefix)), store.RangeOptions{}) {
		f := encode.Follower{ID: it.Key[len(prefix):]}
		// A follower with an invalid value has applied nothing.
		_ = json.Unmarshal(it.Value, &f.FollowerReport)
		all = append(all, f)
	}
	return all
}

// putFollower serves PUT /v1/pools/{pool}/followers/{id}.
func (s *Server) putFollower(c *call) *trivetpb.Problem {
	pool, id, p := poolMember(c, "follower")
	if p != nil {
		return p
	}
	report, ttlMS, p := request.Follower(c.readJSON)
	if p != nil {
		return p
	}
	value, _ := json.Marshal(report) // numbers and strings always encode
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
	c.respondJSON(http.StatusOK, apijson.Follower{ID: id, Revision: report.Revision, TTL: apijson.Milliseconds(ttlMS)})
	return nil
}

// deleteFollower serves DELETE /v1/pools/{pool}/followers/{id}. Drains no longer wait for the
// follower.
func (s *Server) deleteFollower(c *call) *trivetpb.Problem {
	pool, id, p := poolMember(c, "follower")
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
	c.respondJSON(http.StatusOK, apijson.Counted{Deleted: new(result.GetDelete().GetDeleted()), Revision: c.revision})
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
		if f.Latest() < last {
			behind++
		}
	}
	return len(followers), behind, len(instances)
}

package store

import (
	"encoding/json"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/pools"
)

// poolHost gives package pools the keys, leases and limits of the current command.
type poolHost struct{ *applier }

func (a *applier) poolWriter() pools.Writer { return pools.Writer{Table: &a.pools, Host: poolHost{a}} }

func (a poolHost) Exists(key string) bool { return a.keys.find(key).Newest().Live() }
func (a poolHost) Commit()                { a.commitChanges() }
func (a poolHost) Meter(work uint64)      { a.meter(work) }

func (a poolHost) ScanKeys(keys *trivetpb.KeyRange, visit func(string) bool) {
	r := a.reading()
	r.scan(keys, false, func(c *keyindex.Chain, _ *keyindex.Version) bool { return visit(c.Key()) })
}

func (a poolHost) NextToken() uint64 {
	a.nextToken++
	return a.nextToken
}

func (a poolHost) RoomForPartitions(present, added int) *trivetpb.Problem {
	// Unowned partitions have no keys yet. Check their space now, because writing those keys later cannot fail.
	if quota := a.quota(a.totals); quota != 0 && a.unevictable()+uint64(present+added)*partitionBytes > quota {
		return a.deferIfOverdue("", a.indexes.deferIfStale("", trivetpb.Problemf(trivetpb.Code_QUOTA_EXCEEDED, "there is no room for %d partitions: the store holds %d bytes, and its quota is %d", added, a.charged(a.totals), quota)))
	}
	return nil
}

func (a poolHost) RoomForLease() *trivetpb.Problem { return a.roomForLease(false) }

func (a poolHost) GrantLease(pool string, instance, ttlMS uint64) uint64 {
	return a.grant(lease{ttlMS: ttlMS, pool: pool, instance: instance, owner: a.Account})
}

func (a poolHost) RenewLease(id uint64) {
	l, _ := a.leases.get(id)
	a.renew(id, l)
}

func (a poolHost) EndLease(id uint64) {
	l, _ := a.leases.get(id)
	a.endLease(id, l)
}

// partitionBytes approximates the quota charge of a partition's key.
const partitionBytes = itemOverheadBytes + 160

// PublishKey writes a key, or deletes it if value is nil. It skips writes that would change nothing.
func (a poolHost) PublishKey(key string, value []byte, lease uint64) {
	c := a.keys.find(key)
	old := c.Newest()
	switch {
	case value == nil:
		if old.Live() {
			a.erase(c, old)
		}
	case !old.Live() || old.Lease() != lease || string(old.Bytes()) != string(value):
		a.write(key, c, value, lease)
	}
}

// OwnerToken returns the fencing token of a partition's owner at the view's revision, or 0 if it had none.
func (v *View) OwnerToken(pool string, partition int) uint64 {
	var published struct{ Token uint64 }
	if item, ok := v.Get([]byte(pools.PartitionKey(pool, partition))); !ok || json.Unmarshal([]byte(item.Value), &published) != nil {
		return 0
	}
	return published.Token
}

// ClaimToken records a fencing token from the file. It reports whether the token has been issued and has not
// appeared in the file before.
func (in *nonKeyReader) ClaimToken(token uint64) bool {
	if token == 0 || token > in.rest.nextToken {
		return false
	}
	_, taken := btrees.Of(&in.tokens).Set(token, struct{}{})
	return !taken
}

package request

import (
	"cmp"
	"math"
	"net/netip"
	"time"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// Limits on pool settings. store.CheckCommand enforces them too.

const (
	MaxPartitions = store.MaxPartitions
	maxSettle     = store.MaxSettleMS * time.Millisecond
	minHandover   = store.MinHandoverMS * time.Millisecond
	maxHandover   = store.MaxHandoverMS * time.Millisecond
)

// releaseBytes is the maximum body size of a release request, which may list every partition of a pool.
const releaseBytes = 512 << 10

// Pool decodes the settings of a pool.
func Pool(name string, body Body) (*trivetpb.PoolPut, *trivetpb.Problem) {
	var doc apijson.PoolSettings
	v := body.unmarshal(SmallDocumentBytes, &doc)
	positive := func(field string, n *int) uint32 { // a command uses 0 for an omitted field
		v.check(n == nil || *n > 0, "%s: must be 1 or more", field)
		return v.uint32(field, apijson.Value(n), math.MaxUint32)
	}
	put := &trivetpb.PoolPut{
		Name: []byte(name), Partitions: positive("partitions", doc.Partitions), TtlMs: v.duration("ttl", doc.TTL, minTTL, maxTTL),
		Moves: positive("moves", doc.Moves), HandoverMs: v.duration("handover", doc.Handover, minHandover, maxHandover),
	}
	if doc.Settle != nil {
		put.SettleMs = new(v.duration("settle", doc.Settle, 0, maxSettle))
	}
	return put, v.problem
}

// InstanceGiven records which of the fields that a renewal may omit were present in the request.
type InstanceGiven struct{ Address, Weight, Zone bool }

// Instance decodes the registration or renewal of an instance.
func Instance(pool, id string, body Body) (*trivetpb.PoolJoin, InstanceGiven, *trivetpb.Problem) {
	var doc apijson.Registration
	v := body.unmarshal(SmallDocumentBytes, &doc)
	address := apijson.Value(doc.Address)
	join := &trivetpb.PoolJoin{
		Pool: []byte(pool), Id: []byte(id), Address: []byte(address), Weight: v.uint32("weight", apijson.Value(doc.Weight), math.MaxUint32),
		Zone: []byte(apijson.Value(doc.Zone)), Token: v.token("token", doc.Token), Replace: doc.Replace, Drained: doc.Drained,
	}
	v.require("address", doc.Address != nil || doc.Token != nil)
	v.check(!isUnspecified(address), "address: %s is a listen address; use an address that other hosts can reach", strictjson.Shown(address))
	return join, InstanceGiven{doc.Address != nil, doc.Weight != nil, doc.Zone != nil}, v.problem
}

// Release decodes the partitions that an owner releases.
func Release(pool string, body Body) (*trivetpb.PoolRelease, *trivetpb.Problem) {
	var doc apijson.Release
	v := body.unmarshal(releaseBytes, &doc)
	v.require("partitions", doc.Partitions != nil)
	release := &trivetpb.PoolRelease{Pool: []byte(pool)}
	each(v, "partitions", doc.Partitions, func(r apijson.ReleasedPartition) {
		release.Partitions = append(release.Partitions, v.uint32(".partition", apijson.Value(r.Partition), MaxPartitions-1))
		release.Tokens = append(release.Tokens, v.token(".token", r.Token))
		v.check(r.Partition != nil, ": field partition is missing")
		v.check(r.Token != nil, ": field token is missing")
	})
	return release, v.problem
}

// defaultFollowerTTL applies if the request has no ttl.
const defaultFollowerTTL = 10 * time.Second

// Follower decodes a follower's report and its TTL.
func Follower(body Body) (f FollowerReport, ttlMS uint64, _ *trivetpb.Problem) {
	var doc struct {
		FollowerReport
		Revision *uint64           `json:"revision"`
		TTL      *apijson.Duration `json:"ttl"`
	}
	v := body.unmarshal(followerBytes, &doc)
	f = doc.FollowerReport
	f.Revision, f.Applied = v.uint64("revision", apijson.Value(doc.Revision)), v.uint64("applied", f.Applied)
	each(v, "moving", f.Moving, func(partition uint32) { v.uint32("", int(partition), MaxPartitions-1) })
	ttlMS = v.duration("ttl", cmp.Or(doc.TTL, new(apijson.Duration(defaultFollowerTTL))), minTTL, maxTTL)
	v.require("revision", doc.Revision != nil)
	return f, ttlMS, v.problem
}

// partition decodes the number of a partition.
func (d *decoder) partition() (uint32, *strictjson.Error) {
	n, err := d.Uint(MaxPartitions - 1)
	return uint32(n), err
}

// poolName decodes the name of a pool.
func (d *decoder) poolName() ([]byte, *strictjson.Error) {
	raw, err := d.Raw()
	if err != nil {
		return nil, err
	}
	if p := CheckPoolName(string(raw)); p != nil {
		return nil, d.Fail("%s", p.Detail)
	}
	return raw, nil
}

// isUnspecified reports whether address is an unspecified IP address with a port, such as 0.0.0.0:80 or
// [::]:80.
func isUnspecified(address string) bool {
	at, err := netip.ParseAddrPort(address)
	return err == nil && at.Addr().IsUnspecified()
}

// followerBytes is the maximum size of a follower's report.
const followerBytes = 512 << 10

// FollowerReport is the value of a follower's key.
type FollowerReport struct {
	// Revision is the latest revision that the follower has fully applied: it has no requests in flight to any
	// instance that was drained by then.
	Revision uint64 `json:"revision"`
	// Applied is a later revision that is fully applied, except that the instances in Busy still have requests
	// in flight.
	Applied uint64   `json:"applied,omitzero"`
	Busy    []string `json:"busy,omitempty"`
	// Moving lists the releasing partitions that have requests in flight at Applied. It is nil unless
	// the follower holds new requests for releasing partitions.
	Moving []uint32               `json:"moving,omitzero"`
	Down   []apijson.DownInstance `json:"down,omitempty"`
}

package request

import (
	"math"
	"net/netip"
	"time"

	"trivet/httpapi/internal/strictjson"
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

// The indexes in poolFields.
const (
	poolPartitions = iota
	poolTTL
	poolMoves
	poolSettle
	poolHandover
)

var poolFields = []string{
	poolPartitions: "partitions", poolTTL: "ttl", poolMoves: "moves", poolSettle: "settle", poolHandover: "handover",
}

// Pool decodes the settings of a pool.
func Pool(name string, body Body) (*trivetpb.PoolPut, *trivetpb.Problem) {
	put := &trivetpb.PoolPut{Name: []byte(name)}
	_, p := body.decode(SmallDocumentBytes, form{poolFields, 0, func(d *decoder, place int) (err *strictjson.Error) {
		switch place {
		case poolPartitions:
			put.Partitions, err = d.positiveUint32()
		case poolTTL:
			put.TtlMs, err = d.duration(minTTL, maxTTL)
		case poolMoves:
			put.Moves, err = d.positiveUint32()
		case poolSettle:
			var ms uint64
			ms, err = d.duration(0, maxSettle)
			put.SettleMs = &ms
		case poolHandover:
			put.HandoverMs, err = d.duration(minHandover, maxHandover)
		}
		return err
	}})
	return put, p
}

// The indexes in instanceFields.
const (
	instanceAddress = iota
	instanceWeight
	instanceZone
	instanceToken
	instanceReplace
	instanceDrained
)

var instanceFields = []string{
	instanceAddress: "address", instanceWeight: "weight", instanceZone: "zone", instanceToken: "token", instanceReplace: "replace",
	instanceDrained: "drained",
}

// InstanceGiven records which of the fields that a renewal may omit were present in the request.
type InstanceGiven struct{ Address, Weight, Zone bool }

// Instance decodes the registration or renewal of an instance.
func Instance(pool, id string, body Body) (*trivetpb.PoolJoin, InstanceGiven, *trivetpb.Problem) {
	join := &trivetpb.PoolJoin{Pool: []byte(pool), Id: []byte(id)}
	given, p := body.decode(SmallDocumentBytes, form{instanceFields, 0, func(d *decoder, place int) (err *strictjson.Error) {
		switch place {
		case instanceAddress:
			join.Address, err = d.Raw()
		case instanceWeight:
			join.Weight, err = d.uint32()
		case instanceZone:
			join.Zone, err = d.Raw()
		case instanceToken:
			join.Token, err = d.token()
		case instanceReplace:
			join.Replace, err = d.Bool()
		case instanceDrained:
			join.Drained, err = d.Bool()
		}
		return err
	}})
	if p == nil && !given.Has(instanceAddress) && !given.Has(instanceToken) {
		p = Invalid("field address is missing")
	}
	if p == nil && isUnspecified(string(join.Address)) {
		p = Invalid("address: %s is a listen address; use an address that other hosts can reach", strictjson.Shown(string(join.Address)))
	}
	return join, InstanceGiven{given.Has(instanceAddress), given.Has(instanceWeight), given.Has(instanceZone)}, p
}

// The indexes of the fields of a released partition.
const (
	releasePartition = iota
	releaseToken
)

var (
	releaseFields  = []string{"partitions"}
	releasedFields = []string{releasePartition: "partition", releaseToken: "token"}
)

// Release decodes the partitions that an owner releases.
func Release(pool string, body Body) (*trivetpb.PoolRelease, *trivetpb.Problem) {
	release := &trivetpb.PoolRelease{Pool: []byte(pool)}
	_, p := body.decode(releaseBytes, form{releaseFields, strictjson.Fields(0), func(d *decoder, _ int) *strictjson.Error {
		return d.Array(func() *strictjson.Error {
			if len(release.Partitions) == MaxPartitions {
				return d.Fail("has more than %d entries, the maximum for a pool", MaxPartitions)
			}
			var partition uint32
			var token uint64
			seen, err := d.Object(releasedFields, func(place int) (err *strictjson.Error) {
				if place == releasePartition {
					partition, err = d.partition()
				} else {
					token, err = d.token()
				}
				return err
			})
			if missing := strictjson.Fields(releasePartition, releaseToken) &^ seen; err == nil && missing != 0 {
				err = d.Fail("field %s is missing", missing.First(releasedFields))
			}
			release.Partitions, release.Tokens = append(release.Partitions, partition), append(release.Tokens, token)
			return err
		})
	}})
	return release, p
}

// The indexes in followerFields.
const (
	followerRevision = iota
	followerTTL
	followerApplied
	followerBusy
	followerMoving
	followerDown
)

var (
	followerFields = []string{
		followerRevision: "revision", followerTTL: "ttl", followerApplied: "applied", followerBusy: "busy", followerMoving: "moving", followerDown: "down",
	}
	downFields = []string{"instance", "reason"}
)

// defaultFollowerTTL applies if the request has no ttl.
const defaultFollowerTTL = 10 * time.Second

// Follower decodes a follower's report and its TTL.
func Follower(body Body) (f FollowerReport, ttlMS uint64, _ *trivetpb.Problem) {
	ttlMS = uint64(defaultFollowerTTL / time.Millisecond)
	_, p := body.decode(followerBytes, form{followerFields, strictjson.Fields(followerRevision), func(d *decoder, place int) (err *strictjson.Error) {
		switch place {
		case followerRevision:
			f.Revision, err = d.Uint(MaxNumber)
		case followerTTL:
			ttlMS, err = d.duration(minTTL, maxTTL)
		case followerApplied:
			f.Applied, err = d.Uint(MaxNumber)
		case followerBusy:
			err = d.Array(func() *strictjson.Error {
				id, err := d.Text()
				f.Busy = append(f.Busy, id)
				return err
			})
		case followerMoving:
			f.Moving = []uint32{}
			err = d.Array(func() *strictjson.Error {
				n, err := d.partition()
				f.Moving = append(f.Moving, n)
				return err
			})
		case followerDown:
			err = d.Array(func() *strictjson.Error {
				var values [2]string
				_, err := d.Object(downFields, func(place int) (err *strictjson.Error) {
					values[place], err = d.Text()
					return err
				})
				f.Down = append(f.Down, DownInstance{values[0], values[1]})
				return err
			})
		}
		return err
	}})
	return f, ttlMS, p
}

// uint32 decodes a non-negative integer of 32 bits.
func (d *decoder) uint32() (uint32, *strictjson.Error) {
	n, err := d.Uint(math.MaxUint32)
	return uint32(n), err
}

// positiveUint32 decodes a positive 32-bit integer. It rejects 0, which a command uses for an omitted field.
func (d *decoder) positiveUint32() (uint32, *strictjson.Error) {
	n, err := d.uint32()
	if err == nil && n == 0 {
		err = d.Fail("must be 1 or more")
	}
	return n, err
}

// token decodes a fencing token, which must be positive.
func (d *decoder) token() (uint64, *strictjson.Error) {
	n, err := d.Uint(MaxNumber)
	if err == nil && n == 0 {
		err = d.Fail("must be a positive token")
	}
	return n, err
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
	Busy    []string `json:"busy,omitzero"`
	// Moving lists the releasing partitions that have requests in flight at Applied. It is nil unless
	// the follower holds new requests for releasing partitions.
	Moving []uint32       `json:"moving,omitzero"`
	Down   []DownInstance `json:"down,omitzero"`
}

// DownInstance is a ready instance to which a follower sends no requests.
type DownInstance struct {
	Instance string `json:"instance"`
	Reason   string `json:"reason"`
}

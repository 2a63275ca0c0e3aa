package httpapi

import (
	"hash/crc32"
	"net/http"
	"slices"
	"strconv"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/access"
	"trivet/raftnode"
	"trivet/store"
	"trivet/trivetpb"
)

// putPool serves PUT /v1/pools/{pool}, which creates a pool or changes its settings.
func (s *Server) putPool(c *call) *trivetpb.Problem {
	name, p := c.poolName()
	if p != nil {
		return p
	}
	put, p := decodePool(name, c.readJSON)
	if p != nil {
		return p
	}
	result, p := c.proposePool(c.stamp(&trivetpb.Command{Command: &trivetpb.Command_PoolPut{PoolPut: put}}))
	if p == nil {
		p = c.awaitOwnWrite()
	}
	if p != nil {
		return p
	}
	info, ok := s.node.Store().Pool(name)
	if p := c.mayReadPool(name); p != nil { // the token may have been revoked since the write
		p.Unknown = true
		return p
	}
	if !ok {
		return goneAfterWrite("pool " + strictjson.Shown(name) + " was deleted immediately afterwards")
	}
	c.answer(createdStatus(result), jsonType, encodePool(&info))
	return nil
}

// deletePool serves DELETE /v1/pools/{pool}.
func (s *Server) deletePool(c *call) *trivetpb.Problem {
	name, p := c.poolName()
	if p != nil {
		return p
	}
	if p := c.noBody(); p != nil {
		return p
	}
	force, p := c.query.bool("force")
	if p != nil {
		return p
	}
	command := &trivetpb.Command{Command: &trivetpb.Command_PoolDelete{PoolDelete: &trivetpb.PoolDelete{Name: []byte(name), Force: force}}}
	if _, p := c.proposePool(c.stamp(command)); p != nil {
		return p
	}
	b := appendNumber(nil, `{"deleted":true,"revision":`, c.revision)
	c.answer(http.StatusOK, jsonType, append(b, '}', '\n'))
	return nil
}

// proposePool proposes a command on a pool that already has its guards and identity (stamp).
func (c *call) proposePool(command *trivetpb.Command) (*trivetpb.PoolResult, *trivetpb.Problem) {
	if p := store.CheckCommand(command, c.srv.limits); p != nil {
		return nil, p
	}
	result, p := c.proposeStamped(command)
	if p != nil {
		return nil, p
	}
	if result.GetPool() == nil {
		return nil, c.srv.problemOf(errWrongResult, true)
	}
	return result.GetPool(), nil
}

// awaitOwnWrite waits until the local store has applied the write of this call, so that the answer
// can be read from it.
func (c *call) awaitOwnWrite() *trivetpb.Problem {
	if data := c.srv.node.Store(); data.Revision() < c.revision || data.Loading() {
		if p := c.awaitRead(raftnode.ReadOptions{Consistency: raftnode.Session, MinRevision: c.revision}); p != nil {
			return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: true,
				Detail: "the request was applied, but this member has not caught up yet: read the result, from another member if necessary"}
		}
		c.fresh = false // the answer is not that of a read
	}
	c.revision = c.srv.node.Store().Revision()
	return nil
}

func createdStatus(result *trivetpb.PoolResult) int {
	if result.GetCreated() {
		return http.StatusCreated
	}
	return http.StatusOK
}

// goneAfterWrite returns the problem of a write that was applied, but whose object was removed
// again before it could be read for the answer.
func goneAfterWrite(detail string) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_POOL_NOT_FOUND, Unknown: true, Detail: detail}
}

func noPool(name string) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_POOL_NOT_FOUND,
		Detail: "there is no pool " + strictjson.Shown(name) + "; create it with trivet pool create or PUT " + poolsPrefix + "{name}"}
}

// listPools serves GET /v1/pools.
func (s *Server) listPools(c *call) *trivetpb.Problem {
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	pools, p := permitted(c, s.node.Store().Pools(), func(t *access.Token, pool store.PoolInfo) *trivetpb.Problem {
		return t.One(access.Pools, []byte(pool.Name), access.Read)
	})
	if p != nil {
		return p
	}
	doc := c.newDocument(jsonType)
	doc.writePools(c.revision, pools)
	doc.end()
	return nil
}

// getPool serves GET /v1/pools/{pool}: the pool with its instances, partitions and followers.
func (s *Server) getPool(c *call) *trivetpb.Problem {
	name, p := c.poolName()
	if p != nil {
		return p
	}
	if p := c.mayReadPool(name); p != nil {
		return p
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	read := c.readWholePool
	if c.query.has("instance", "address") {
		read = c.readSelectedInstances
	}
	pool, missing := read(name)
	if p := firstProblem(c.mayReadPool(name), missing); p != nil {
		return p
	}
	doc := c.newDocument(jsonType)
	doc.writePool(&pool)
	doc.end()
	return nil
}

// wholePool is a pool with everything that belongs to it.
type wholePool struct {
	info      store.PoolInfo
	instances []store.InstanceInfo
	owned     []store.OwnershipInfo
	followers []follower
}

// readWholePool reads the parts of a pool one after the other, and starts again if a write came in
// between, so that they belong to the same revision. If writes never pause for as long as that
// takes, each part shows its own moment.
func (c *call) readWholePool(name string) (pool wholePool, _ *trivetpb.Problem) {
	const attempts = 20
	data := c.srv.node.Store()
	for range attempts {
		c.revision = data.Revision()
		var ok, still, stillThere bool
		pool.info, ok = data.Pool(name)
		pool.instances, still = data.PoolInstances(name)
		pool.owned, stillThere = data.PoolOwnerships(name)
		if !ok || !still || !stillThere {
			return pool, noPool(name)
		}
		var err error
		if pool.followers, err = followersOf(data, name); err != nil {
			return pool, c.srv.problemOf(err, false)
		}
		if data.Revision() == c.revision {
			break
		}
	}
	return pool, nil
}

// readSelectedInstances reads a pool with only the instances that have the ID or address in the
// query, and without owners or followers.
func (c *call) readSelectedInstances(name string) (pool wholePool, _ *trivetpb.Problem) {
	data := c.srv.node.Store()
	var ok bool
	if pool.info, ok = data.Pool(name); !ok {
		return pool, noPool(name)
	}
	byID, _ := c.query.get("instance")
	address, _ := c.query.get("address")
	byAddress, _ := data.PoolInstanceAt(name, address)
	for _, id := range slices.Compact([]string{min(byID, byAddress), max(byID, byAddress)}) {
		if in, _, ok := data.PoolInstance(name, id); ok {
			pool.instances = append(pool.instances, in)
		}
	}
	return pool, nil
}

// getOwner serves GET /v1/pools/{pool}/owner: the owner of a key or of a partition.
func (s *Server) getOwner(c *call) *trivetpb.Problem {
	name, p := c.poolName()
	if p != nil {
		return p
	}
	key, byKey, p := c.query.bytes("key")
	if p != nil {
		return p
	}
	partition, byNumber, p := c.query.uint("partition", 0, maxPartitions-1)
	if p != nil {
		return p
	}
	if byKey == byNumber {
		return badRequest("specify either parameter key or partition")
	}
	if p := c.mayReadPool(name); p != nil {
		return p
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	settings, ok := s.node.Store().PoolSettings(name)
	if p := c.mayReadPool(name); p != nil {
		return p
	}
	switch {
	case !ok:
		return noPool(name)
	case byKey:
		partition = uint64(partitionOf(key, settings.Partitions))
	case partition >= uint64(settings.Partitions):
		return badRequest("parameter partition is %d, but pool %s has partitions 0 to %d", partition, strictjson.Shown(name), settings.Partitions-1)
	}
	owned, instance, ok := s.node.Store().PoolOwner(name, int(partition))
	if p := c.mayReadPool(name); p != nil { // again, because more was read
		return p
	}
	if !ok {
		return noPool(name)
	}
	if owned.Owner == "" {
		return &trivetpb.Problem{Code: trivetpb.Code_POOL_NOT_FOUND,
			Detail: "partition " + strconv.FormatUint(partition, 10) + " has no owner: retry shortly, or add an instance to the pool"}
	}
	c.answer(http.StatusOK, jsonType, encodeOwner(partition, &owned, instance.Address))
	return nil
}

// partitionOf returns the partition of a key, the same as HAProxy's crc32,mod(partitions).
func partitionOf(key []byte, partitions int) int {
	return int(crc32.ChecksumIEEE(key) % uint32(partitions))
}

// getTargets serves GET /v1/pools/{pool}/targets, in the format of Prometheus' http_sd.
func (s *Server) getTargets(c *call) *trivetpb.Problem {
	name, p := c.poolName()
	if p != nil {
		return p
	}
	if p := c.mayReadPool(name); p != nil {
		return p
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	instances, ok := s.node.Store().PoolInstances(name)
	if p := c.mayReadPool(name); p != nil {
		return p
	}
	if !ok {
		return noPool(name)
	}
	doc := c.newDocument(jsonType)
	doc.writeTargets(name, instances)
	doc.end()
	return nil
}

// appendPool appends the fields of a pool.
func appendPool(b []byte, p *store.PoolInfo) []byte {
	b = appendText(b, "name", p.Name)
	b = appendNumber(b, `,"partitions":`, uint64(p.Partitions))
	b = appendDuration(b, `,"ttl":`, p.TTLMS)
	b = appendNumber(b, `,"moves":`, uint64(p.Moves))
	b = appendDuration(b, `,"settle":`, p.SettleMS)
	b = appendDuration(b, `,"handover":`, p.HandoverMS)
	b = appendNumber(b, `,"instance_count":`, uint64(p.Instances))
	b = appendNumber(b, `,"draining":`, uint64(p.Draining))
	b = appendNumber(b, `,"owned":`, uint64(p.Owned))
	b = appendNumber(b, `,"releasing":`, uint64(p.Releasing))
	if p.BalanceMS > 0 {
		b = appendDuration(b, `,"balance_in":`, p.BalanceMS)
	}
	return b
}

// appendInstance appends the fields that every answer about an instance has.
func appendInstance(b []byte, in *store.InstanceInfo) []byte {
	b = appendText(b, "id", in.ID)
	b = appendText(append(b, ','), "address", in.Address)
	b = appendNumber(b, `,"weight":`, uint64(in.Weight))
	b = appendText(append(b, ','), "zone", in.Zone)
	b = appendText(append(b, ','), "state", string(in.State))
	b = appendNumber(b, `,"token":`, in.Token)
	return appendNumber(b, `,"lease":`, in.Lease)
}

// appendMember appends an instance as an element of its pool's list.
func appendMember(b []byte, in *store.InstanceInfo) []byte {
	b = appendInstance(append(b, '{'), in)
	b = appendDuration(b, `,"remaining":`, in.RemainingMS)
	b = appendNumber(b, `,"owned":`, uint64(in.Partitions))
	return append(appendNumber(b, `,"releasing":`, uint64(in.Releasing)), '}')
}

// appendOwnership appends the token and the state of an ownership.
func appendOwnership(b []byte, o *store.OwnershipInfo) []byte {
	b = appendNumber(b, `"token":`, o.Token)
	if !o.Releasing {
		return append(b, `,"state":"owned"`...)
	}
	return appendDuration(append(b, `,"state":"releasing"`...), `,"remaining":`, o.RemainingMS)
}

// encodePool encodes the settings and counts of a pool.
func encodePool(info *store.PoolInfo) []byte {
	b := appendPool([]byte{'{'}, info)
	return append(b, '}', '\n')
}

// writePools writes a list of pools.
func (w *writer) writePools(revision uint64, pools []store.PoolInfo) {
	w.buf.b = appendNumber(w.buf.b, `{"revision":`, revision)
	w.buf.b = append(w.buf.b, `,"pools":`...)
	w.appendArray(len(pools), func(b []byte, i int) []byte { return append(appendPool(append(b, '{'), &pools[i]), '}') })
	w.buf.b = append(w.buf.b, '}', '\n')
}

// writePool writes a pool with its instances, owners and followers.
func (w *writer) writePool(pool *wholePool) {
	w.buf.b = appendPool(append(w.buf.b, '{'), &pool.info)
	w.buf.b = append(w.buf.b, `,"instances":`...)
	w.appendArray(len(pool.instances), func(b []byte, i int) []byte { return appendMember(b, &pool.instances[i]) })
	w.buf.b = append(w.buf.b, `,"owners":`...)
	w.appendArray(len(pool.owned), func(b []byte, i int) []byte {
		o := &pool.owned[i]
		b = appendNumber(b, `{"partition":`, uint64(o.Partition))
		b = appendText(append(b, ','), "owner", o.Owner)
		return append(appendOwnership(append(b, ','), o), '}')
	})
	w.buf.b = append(w.buf.b, `,"followers":`...)
	w.appendArray(len(pool.followers), func(b []byte, i int) []byte { return appendFollower(b, &pool.followers[i]) })
	w.buf.b = append(w.buf.b, '}', '\n')
}

// encodeOwner encodes the owner of a partition.
func encodeOwner(partition uint64, owned *store.OwnershipInfo, address string) []byte {
	b := appendNumber(nil, `{"partition":`, partition)
	b = appendText(append(b, ','), "instance", owned.Owner)
	b = appendText(append(b, ','), "address", address)
	b = appendOwnership(append(b, ','), owned)
	return append(b, '}', '\n')
}

// writeTargets writes a pool's instances in the format of Prometheus' http_sd.
func (w *writer) writeTargets(name string, instances []store.InstanceInfo) {
	w.appendArray(len(instances), func(b []byte, i int) []byte {
		in := &instances[i]
		b = append(strictjson.AppendString(append(b, `{"targets":[`...), in.Address), `],"labels":{`...)
		b = appendText(b, "__meta_trivet_pool", name)
		b = appendText(append(b, ','), "__meta_trivet_instance", in.ID)
		b = appendText(append(b, ','), "__meta_trivet_zone", in.Zone)
		b = appendText(append(b, ','), "__meta_trivet_state", string(in.State))
		return append(b, '}', '}')
	})
	w.buf.b = append(w.buf.b, '\n')
}

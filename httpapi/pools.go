package httpapi

import (
	"hash/crc32"
	"net/http"
	"slices"
	"strconv"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/access"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// putPool serves PUT /v1/pools/{pool}, which creates a pool or changes its settings.
func (s *Server) putPool(c *call) *trivetpb.Problem {
	name, p := poolName(c)
	if p != nil {
		return p
	}
	put, p := request.Pool(name, c.readJSON)
	if p != nil {
		return p
	}
	result, p := proposePool(c, c.stamp(&trivetpb.Command{Command: &trivetpb.Command_PoolPut{PoolPut: put}}))
	if p == nil {
		p = awaitOwnWrite(c)
	}
	if p != nil {
		return p
	}
	info, ok := s.node.Store().Pool(name)
	if p := mayReadPool(c, name); p != nil { // the token may have been revoked since the write
		p.Unknown = true
		return p
	}
	if !ok {
		return goneAfterWrite("pool " + strictjson.Shown(name) + " was deleted immediately afterwards")
	}
	c.respondJSON(createdStatus(result), encode.Pool(info))
	return nil
}

// deletePool serves DELETE /v1/pools/{pool}.
func (s *Server) deletePool(c *call) *trivetpb.Problem {
	name, p := poolName(c)
	if p != nil {
		return p
	}
	if p := c.noBody(); p != nil {
		return p
	}
	force, p := c.query.Bool("force")
	if p != nil {
		return p
	}
	command := &trivetpb.Command{Command: &trivetpb.Command_PoolDelete{PoolDelete: &trivetpb.PoolDelete{Name: []byte(name), Force: force}}}
	if _, p := proposePool(c, c.stamp(command)); p != nil {
		return p
	}
	c.respondJSON(http.StatusOK, apijson.Done{Deleted: true, Revision: c.revision})
	return nil
}

// proposePool proposes a command on a pool that already has its guards and identity (stamp).
func proposePool(c *call, command *trivetpb.Command) (*trivetpb.PoolResult, *trivetpb.Problem) {
	if p := store.CheckCommand(command, c.srv.limits); p != nil {
		return nil, p
	}
	result, p := c.authorizeAndCommit(command)
	if p != nil {
		return nil, p
	}
	if result.GetPool() == nil {
		return nil, c.srv.problemOf(errWrongResult, true)
	}
	return result.GetPool(), nil
}

// awaitOwnWrite waits until the local store has applied the write of this call, so that the response can be
// read from it.
func awaitOwnWrite(c *call) *trivetpb.Problem {
	if data := c.srv.node.Store(); data.Revision() < c.revision || data.Loading() {
		if p := c.awaitRead(raftnode.ReadOptions{Consistency: raftnode.Session, MinRevision: c.revision}); p != nil {
			return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: true,
				Detail: "the request was applied, but this member has not caught up yet: read the result, from another member if necessary"}
		}
		c.fresh = false // omit the freshness headers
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

// goneAfterWrite returns the problem of a write that was applied, but whose object was removed again before it
// could be read for the response.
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
	doc := c.newDocument(media.JSON)
	doc.Pools(c.revision, pools)
	doc.end()
	return nil
}

// getPool serves GET /v1/pools/{pool}: the pool with its instances, partitions and followers.
func (s *Server) getPool(c *call) *trivetpb.Problem {
	name, p := poolName(c)
	if p != nil {
		return p
	}
	if p := mayReadPool(c, name); p != nil {
		return p
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	read := readWholePool
	if c.query.Has("instance", "address") {
		read = readSelectedInstances
	}
	pool, missing := read(c, name)
	if p := firstProblem(mayReadPool(c, name), missing); p != nil {
		return p
	}
	doc := c.newDocument(media.JSON)
	doc.Pool(&pool)
	doc.end()
	return nil
}

// readWholePool reads a pool's parts, and retries if the revision changed in between. Under continuous writes
// it eventually returns parts from different revisions.
func readWholePool(c *call, name string) (pool encode.PoolDetails, _ *trivetpb.Problem) {
	const attempts = 20
	data := c.srv.node.Store()
	for range attempts {
		c.revision = data.Revision()
		var ok, still, stillThere bool
		pool.Info, ok = data.Pool(name)
		pool.Instances, still = data.PoolInstances(name)
		pool.Owned, stillThere = data.PoolOwnerships(name)
		if !ok || !still || !stillThere {
			return pool, noPool(name)
		}
		var err error
		if pool.Followers, err = followersOf(data, name); err != nil {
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
func readSelectedInstances(c *call, name string) (pool encode.PoolDetails, _ *trivetpb.Problem) {
	data := c.srv.node.Store()
	var ok bool
	if pool.Info, ok = data.Pool(name); !ok {
		return pool, noPool(name)
	}
	byID, _ := c.query.Get("instance")
	address, _ := c.query.Get("address")
	byAddress, _ := data.PoolInstanceAt(name, address)
	for _, id := range slices.Compact([]string{min(byID, byAddress), max(byID, byAddress)}) {
		if in, _, ok := data.PoolInstance(name, id); ok {
			pool.Instances = append(pool.Instances, in)
		}
	}
	return pool, nil
}

// getOwner serves GET /v1/pools/{pool}/owner: the owner of a key or of a partition.
func (s *Server) getOwner(c *call) *trivetpb.Problem {
	name, p := poolName(c)
	if p != nil {
		return p
	}
	key, byKey, p := c.query.Bytes("key")
	if p != nil {
		return p
	}
	partition, byNumber, p := c.query.Uint("partition", 0, request.MaxPartitions-1)
	if p != nil {
		return p
	}
	if byKey == byNumber {
		return request.Invalid("specify either parameter key or partition")
	}
	if p := mayReadPool(c, name); p != nil {
		return p
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	settings, ok := s.node.Store().PoolSettings(name)
	if p := mayReadPool(c, name); p != nil {
		return p
	}
	switch {
	case !ok:
		return noPool(name)
	case byKey:
		partition = uint64(partitionOf(key, settings.Partitions))
	case partition >= uint64(settings.Partitions):
		return request.Invalid("parameter partition is %d, but pool %s has partitions 0 to %d", partition, strictjson.Shown(name), settings.Partitions-1)
	}
	owned, instance, ok := s.node.Store().PoolOwner(name, int(partition))
	if p := mayReadPool(c, name); p != nil { // check again after this read, in case the token was revoked meanwhile
		return p
	}
	if !ok {
		return noPool(name)
	}
	if owned.Owner == "" {
		return &trivetpb.Problem{Code: trivetpb.Code_POOL_NOT_FOUND,
			Detail: "partition " + strconv.FormatUint(partition, 10) + " has no owner: retry shortly, or add an instance to the pool"}
	}
	c.respondJSON(http.StatusOK, encode.Owner(partition, owned, instance.Address))
	return nil
}

// partitionOf returns the partition of a key, the same as HAProxy's crc32,mod(partitions).
func partitionOf(key []byte, partitions int) int {
	return int(crc32.ChecksumIEEE(key) % uint32(partitions))
}

// getTargets serves GET /v1/pools/{pool}/targets, in the format of Prometheus' http_sd.
func (s *Server) getTargets(c *call) *trivetpb.Problem {
	name, p := poolName(c)
	if p != nil {
		return p
	}
	if p := mayReadPool(c, name); p != nil {
		return p
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	instances, ok := s.node.Store().PoolInstances(name)
	if p := mayReadPool(c, name); p != nil {
		return p
	}
	if !ok {
		return noPool(name)
	}
	doc := c.newDocument(media.JSON)
	doc.Targets(name, instances)
	doc.end()
	return nil
}

func mayReadPool(c *call, name string) *trivetpb.Problem {
	return c.mayRead(access.Pools, []byte(name))
}

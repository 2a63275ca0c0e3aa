package httpapi

import (
	"net/http"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/access"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// putInstance serves PUT /v1/pools/{pool}/instances/{id}. Without an instance token, the request adds the
// instance to the pool. With the token, it renews the instance's TTL and updates the fields that it specifies.
func (s *Server) putInstance(c *call) *trivetpb.Problem {
	pool, id, p := poolMember(c, "instance")
	if p != nil {
		return p
	}
	join, given, p := request.Instance(pool, id, c.readJSON)
	if p != nil {
		return p
	}
	// Stamp before filling in defaults. The fingerprint must cover only the request, so that a retry matches
	// even if the instance has changed.
	command := c.stamp(&trivetpb.Command{Command: &trivetpb.Command_PoolJoin{PoolJoin: join}})
	if p := c.may(func(t *access.Token) *trivetpb.Problem { return t.Command(command) }); p != nil {
		return p
	}
	if p := fillInstance(c, join, given); p != nil {
		return p
	}
	result, p := proposePool(c, command)
	if p == nil {
		p = awaitOwnWrite(c)
	}
	if p != nil {
		return p
	}
	return respondWithInstance(c, createdStatus(result), pool, id, result.GetToken())
}

// fillInstance sets the fields that the request does not have: to their current values if the
// instance renews, else to their defaults.
func fillInstance(c *call, join *trivetpb.PoolJoin, given request.InstanceGiven) *trivetpb.Problem {
	if join.Token == 0 {
		if !given.Weight {
			join.Weight = 1
		}
		return nil
	}
	if given.Address && given.Weight && given.Zone {
		return nil
	}
	if p := c.awaitRead(raftnode.ReadOptions{}); p != nil {
		return p
	}
	c.fresh = false // omit the freshness headers
	have, _, ok := c.srv.node.Store().PoolInstance(string(join.Pool), string(join.Id))
	if p := mayReadPool(c, string(join.Pool)); p != nil {
		return p
	}
	if !ok || have.Token != join.Token {
		return &trivetpb.Problem{Code: trivetpb.Code_POOL_NOT_FOUND,
			Detail: "no instance " + strictjson.Shown(string(join.Id)) + " with that token is in pool " + strictjson.Shown(string(join.Pool)) + ": it has left, was replaced, or expired"}
	}
	if !given.Address {
		join.Address = []byte(have.Address)
	}
	if !given.Weight {
		join.Weight = uint32(have.Weight)
	}
	if !given.Zone {
		join.Zone = []byte(have.Zone)
	}
	return nil
}

// getInstance serves GET /v1/pools/{pool}/instances/{id}.
func (s *Server) getInstance(c *call) *trivetpb.Problem {
	pool, id, p := poolMember(c, "instance")
	if p != nil {
		return p
	}
	if p := mayReadPool(c, pool); p != nil {
		return p
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	return respondWithInstance(c, http.StatusOK, pool, id, 0)
}

// ownershipBytes is the memory reserved for each partition in the response about an instance, which may own all
// of them.
const ownershipBytes = 128

// respondWithInstance responds with the instance and its partitions. token is the instance's token from the
// result of the call's write, or 0 if the call is a read.
func respondWithInstance(c *call, status int, pool, id string, token uint64) *trivetpb.Problem {
	data := c.srv.node.Store()
	// Most instances own a small part of the pool, and their renewals must not wait for memory.
	if settings, _ := data.PoolSettings(pool); settings.Partitions*ownershipBytes > freeResponseBytes {
		in, _, _ := data.PoolInstance(pool, id)
		if p := c.reserveResults(int64(in.Partitions) * ownershipBytes); p != nil {
			return c.afterExecution(p)
		}
	}
	if token == 0 {
		// The revision must be read before the instance, because an instance assumes that the response includes
		// all changes up to it.
		c.revision = data.Revision()
	}
	settings, known := data.PoolSettings(pool)
	in, owned, ok := data.PoolInstance(pool, id)
	if p := mayReadPool(c, pool); p != nil {
		p.Unknown = token != 0
		return p
	}
	switch {
	case token != 0 && (!ok || !known || in.Token != token):
		return goneAfterWrite("instance " + strictjson.Shown(id) + " joined, but has already left the pool")
	case !known:
		return noPool(pool)
	case !ok:
		return &trivetpb.Problem{Code: trivetpb.Code_POOL_NOT_FOUND, Detail: "pool " + strictjson.Shown(pool) + " has no instance " + strictjson.Shown(id)}
	}
	doc := c.newDocument(media.JSON)
	doc.status = status
	doc.Instance(&in, owned, settings.Partitions)
	doc.end()
	return nil
}

// removeInstance serves DELETE /v1/pools/{pool}/instances/{id}. The instance leaves the pool at
// once, and its partitions move to others.
func (s *Server) removeInstance(c *call) *trivetpb.Problem {
	pool, id, p := poolMember(c, "instance")
	if p != nil {
		return p
	}
	if p := c.noBody(); p != nil {
		return p
	}
	token, _, p := c.query.Uint("token", 1, request.MaxNumber)
	if p != nil {
		return p
	}
	leave := &trivetpb.PoolLeave{Pool: []byte(pool), Id: []byte(id), Token: token}
	if _, p := proposePool(c, c.stamp(&trivetpb.Command{Command: &trivetpb.Command_PoolLeave{PoolLeave: leave}})); p != nil {
		return p
	}
	c.respondJSON(http.StatusOK, apijson.Done{Left: true, Revision: c.revision})
	return nil
}

// releasePartitions serves POST /v1/pools/{pool}/release, by which an owner gives up partitions.
// Partitions that it does not own any more are ignored.
func (s *Server) releasePartitions(c *call) *trivetpb.Problem {
	pool, p := poolName(c)
	if p != nil {
		return p
	}
	release, p := request.Release(pool, c.readJSON)
	if p != nil {
		return p
	}
	released := uint64(0)
	if len(release.Partitions) > 0 { // an empty list is allowed, so that scripts need no check
		result, p := proposePool(c, c.stamp(&trivetpb.Command{Command: &trivetpb.Command_PoolRelease{PoolRelease: release}}))
		if p != nil {
			return p
		}
		released = uint64(result.Released)
	}
	c.respondJSON(http.StatusOK, apijson.Counted{Released: &released, Revision: c.shownRevision()})
	return nil
}

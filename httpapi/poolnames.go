package httpapi

import (
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
)

// poolsPrefix comes before a pool's name in a path.
const poolsPrefix = "/v1/pools/"

// store.CheckCommand validates the names in commands. These checks also cover requests that propose no command.

// poolName returns the pool name in the path. It rejects a request with guards, because pool commands take
// none.
func poolName(c *call) (string, *trivetpb.Problem) {
	if p := c.refuseGuards(); p != nil {
		return "", p
	}
	name := c.pathVariable("{pool}")
	return name, request.CheckPoolName(name)
}

// poolMember returns the pool in the path, and the id of its instance or follower.
func poolMember(c *call, what string) (pool, id string, p *trivetpb.Problem) {
	if pool, p = poolName(c); p != nil {
		return "", "", p
	}
	id = c.pathVariable("{id}")
	return pool, id, request.CheckPoolMember(what, id)
}

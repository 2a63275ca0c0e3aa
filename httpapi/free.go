package httpapi

import (
	"encoding/json"
	"log/slog"
	"net/http"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// freed is the response of POST /v1/free.
type freed struct {
	Sessions  int    `json:"sessions"`
	LockWaits int    `json:"lock_waits"`
	Leases    int    `json:"leases"`
	Deleted   uint64 `json:"deleted"`
	More      bool   `json:"more"`
}

// free serves POST /v1/free, which releases one batch of the sessions, lock waits and, if requested, leases
// that a token name holds.
func (s *Server) free(c *call) *trivetpb.Problem {
	if p := c.refuseIdentityAndGuards(); p != nil {
		return p
	}
	name, leases, p := request.Free(c.readJSON)
	if p != nil {
		return p
	}
	c.audit().describe(slog.String("name", name), slog.Bool("with_leases", leases))
	commands, more, p := nextReleases(c, name, leases)
	if p != nil {
		return p
	}
	results, p := c.commitAsCaller(commands)
	if p != nil {
		return p
	}
	done := freed{More: more}
	for _, r := range results {
		switch code := r.Problem.GetCode(); {
		case r.GetSession() != nil:
			done.Sessions++
		case r.GetLock() != nil:
			done.LockWaits++
		case r.GetLease() != nil:
			done.Leases++
			done.Deleted += r.GetLease().Deleted
		case code == trivetpb.Code_SESSION_EXPIRED, code == trivetpb.Code_GUARD_FAILED, code == trivetpb.Code_LEASE_NOT_FOUND:
			// The session, lock wait or lease has already ended.
		default:
			return &trivetpb.Problem{Code: code, Detail: r.Problem.GetDetail(), Unknown: true}
		}
	}
	c.audit().describe(slog.Int("sessions", done.Sessions), slog.Int("lock_waits", done.LockWaits), slog.Int("leases", done.Leases), slog.Uint64("deleted", done.Deleted))
	body, _ := json.Marshal(done) // numbers always encode
	c.respond(http.StatusOK, media.JSON, append(body, '\n'))
	return nil
}

// nextReleases returns the next commands that free what the token name holds, and whether more remain. The
// batch is small enough to delay other writes only briefly.
func nextReleases(c *call, name string, leases bool) (commands []*trivetpb.Command, more bool, _ *trivetpb.Problem) {
	v, p := c.view(raftnode.ReadOptions{}, 0)
	if p != nil {
		return nil, false, p
	}
	defer v.Close()
	c.fresh, c.revision = false, 0 // omit the read's freshness headers and revision, because this is a write
	var keys uint64
	for command := range v.Releases(name, leases) {
		if len(commands) == request.MaxBatchOps || keys >= store.MaxLeaseKeys {
			return commands, true, nil
		}
		lease, _ := c.srv.node.Store().Lease(command.GetLeaseRevoke().GetLease())
		commands, keys = append(commands, command), keys+lease.Keys
	}
	return commands, false, nil
}

package httpapi

import (
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// parseIdentityAndGuards parses the identity and the guards of a write. The caller relies on both,
// so they are parsed for every write, in this one place. A call that does not take them refuses
// them with refuseIdentityAndGuards.
func (c *call) parseIdentityAndGuards() (p *trivetpb.Problem) {
	if c.id, p = request.ParseIdentity(c.r.Header); p != nil {
		return p
	}
	c.guards, p = request.Guards(c.r.Header)
	return p
}

// refuseGuards refuses guards on a call that has nothing to guard.
func (c *call) refuseGuards() *trivetpb.Problem {
	if len(c.guards) > 0 {
		return request.Invalid("Trivet-Guard and Trivet-Owner cannot be used with this call")
	}
	return nil
}

// refuseIdentityAndGuards rejects a request that has a session, an idempotency key or guards. Handlers that
// support none of them call it.
func (c *call) refuseIdentityAndGuards() *trivetpb.Problem {
	switch {
	case c.id.Session != 0:
		return request.Invalid("Trivet-Session cannot be used with this call")
	case c.id.Key != "":
		return request.Invalid("Idempotency-Key cannot be used with this call")
	}
	return c.refuseGuards()
}

// stamp adds the request's guards and identity, and the member's value limit, to a command, and returns it.
func (c *call) stamp(command *trivetpb.Command) *trivetpb.Command {
	command.Guards = c.guards
	switch {
	case c.id.Key != "":
		command.Fingerprint = request.KeyedWrite{Command: command}.Fingerprint()
		command.IdempotencyKey = []byte(c.id.Key)
	case c.id.Session != 0:
		command.Session, command.Seq, command.Ack = c.id.Session, c.id.Seq, c.id.Ack
	}
	if op := command.GetOp(); op != nil {
		store.LimitPatches(op, c.srv.limits)
	}
	return command
}

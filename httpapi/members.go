package httpapi

import (
	"context"
	"log/slog"
	"net/http"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// Membership changes the members of the cluster. All changes are idempotent.
type Membership interface {
	CheckNewMember(ctx context.Context, m raftnode.NewMember) error
	AddMember(ctx context.Context, m raftnode.NewMember) (raftnode.MemberChange, error)
	RemoveMember(ctx context.Context, id string) (raftnode.MemberChange, error)
	PromoteMember(ctx context.Context, id string) (raftnode.MemberChange, error)
	DemoteMember(ctx context.Context, id string) (raftnode.MemberChange, error)
	// Transfer gives leadership to the voter named to, or to any voter if to is "". It returns the
	// new leader.
	Transfer(ctx context.Context, to string) (leader string, err error)
	FinalizeUpgrade(ctx context.Context) error
}

// addMember serves POST /v1/cluster/members.
func (s *Server) addMember(c *call) *trivetpb.Problem {
	if p := c.refuseIdentityAndGuards(); p != nil {
		return p
	}
	v, p := request.NewMember(c.readJSON)
	if p != nil {
		return p
	}
	c.audit().describe(slog.String("id", v.ID), slog.String("peer", v.Peer), slog.String("role", roleName(!v.Replica)))
	if c.caller != nil && c.caller.Join {
		if err := s.node.CheckNewMember(c.begin(), v); err != nil {
			return s.problemOf(err, false)
		}
	}
	if p := useJoinToken(c, v.ID); p != nil {
		return p
	}
	change, err := s.node.AddMember(c.begin(), v)
	if err != nil {
		return s.problemOf(err, true)
	}
	c.audit().describeChanged(change.Changed)
	status := http.StatusOK
	if change.Changed {
		status = http.StatusCreated
	}
	doc := apijson.MemberAdded{
		Cluster: s.node.ClusterID(), RecoveredFrom: s.node.RecoveredFrom(), ID: v.ID, Peer: v.Peer, Role: roleName(!v.Replica && !change.CatchingUp),
		CatchingUp: change.CatchingUp, Changed: change.Changed, Index: change.Index, Members: []apijson.Peer{}, Keys: change.Keys,
	}
	for _, m := range change.Members {
		doc.Members = append(doc.Members, apijson.Peer{ID: m.ID, Peer: m.Peer, Role: roleName(m.Voter)})
	}
	c.respondJSON(status, doc)
	return nil
}

func roleName(voter bool) string {
	if voter {
		return "voter"
	}
	return "replica"
}

// removeMember serves DELETE /v1/cluster/members/{id}. It first revokes any join token that the member used, so
// that the member cannot rejoin with it.
func (s *Server) removeMember(c *call) *trivetpb.Problem {
	return changeMember(c, func(ctx context.Context, id string) (raftnode.MemberChange, error) {
		for token := range s.node.Store().APITokens().All() {
			if !token.Join || string(token.UsedBy) != id {
				continue
			}
			results, p := c.commitAsCaller([]*trivetpb.Command{{Command: &trivetpb.Command_TokenRevoke{TokenRevoke: &trivetpb.TokenRevoke{Id: token.Id}}}})
			if p == nil {
				p = results[0].Problem
			}
			if p != nil && p.Code != trivetpb.Code_NOT_FOUND { // the token may have just expired
				return raftnode.MemberChange{}, p
			}
		}
		return s.node.RemoveMember(ctx, id)
	})
}

// promoteMember serves POST /v1/cluster/members/{id}/promote.
func (s *Server) promoteMember(c *call) *trivetpb.Problem {
	return changeMember(c, s.node.PromoteMember)
}

// demoteMember serves POST /v1/cluster/members/{id}/demote.
func (s *Server) demoteMember(c *call) *trivetpb.Problem {
	return changeMember(c, s.node.DemoteMember)
}

// changeMember serves a membership change by calling change with the member ID in the path.
func changeMember(c *call, change func(context.Context, string) (raftnode.MemberChange, error)) *trivetpb.Problem {
	if p := c.refuseIdentityAndGuards(); p != nil {
		return p
	}
	if p := c.noBody(); p != nil {
		return p
	}
	id := c.pathVariable("{id}")
	done, err := change(c.begin(), id)
	if err != nil {
		return c.srv.problemOf(err, true)
	}
	c.audit().describeChanged(done.Changed)
	c.respondJSON(http.StatusOK, apijson.MemberChanged{ID: id, Changed: done.Changed, Index: done.Index, UnknownMember: done.UnknownMember})
	return nil
}

// transfer serves POST /v1/cluster/transfer.
func (s *Server) transfer(c *call) *trivetpb.Problem {
	if p := c.refuseIdentityAndGuards(); p != nil {
		return p
	}
	to, p := request.Transfer(c.readJSON)
	if p != nil {
		return p
	}
	c.audit().describe(slog.String("to", to))
	leader, err := s.node.Transfer(c.begin(), to)
	if err != nil {
		return s.problemOf(err, true)
	}
	c.audit().describe(slog.String("leader", leader))
	c.respondJSON(http.StatusOK, apijson.Transferred{Leader: leader})
	return nil
}

// finalize serves POST /v1/cluster/finalize.
func (s *Server) finalize(c *call) *trivetpb.Problem {
	if p := firstProblem(c.refuseIdentityAndGuards(), c.noBody()); p != nil {
		return p
	}
	if err := s.node.FinalizeUpgrade(c.begin()); err != nil {
		return s.problemOf(err, true)
	}
	level := s.node.Store().KnownLevel()
	c.audit().describe(slog.Uint64("level", level))
	c.respond(http.StatusOK, media.JSON, append(encode.AppendNumber(nil, `{"level":`, level), '}', '\n'))
	return nil
}

package httpapi

import (
	"log/slog"
	"net/http"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// putQuota serves PUT /v1/quotas.
func (s *Server) putQuota(c *call) *trivetpb.Problem {
	set, p := request.Quota(c.readJSON)
	if p != nil {
		return p
	}
	return setQuota(c, set)
}

// deleteQuota serves DELETE /v1/quotas.
func (s *Server) deleteQuota(c *call) *trivetpb.Problem {
	if p := c.noBody(); p != nil {
		return p
	}
	return setQuota(c, &trivetpb.QuotaSet{})
}

func setQuota(c *call, set *trivetpb.QuotaSet) *trivetpb.Problem {
	prefix, _ := c.query.Get("prefix")
	c.audit().describe(slog.String("prefix", prefix), slog.Uint64("limit_bytes", set.LimitBytes))
	if set.Indexes != nil {
		c.audit().describe(slog.Bool("indexes", *set.Indexes))
	}
	each, p := c.query.Bool("each")
	if p != nil {
		return p
	}
	if each {
		c.audit().describe(slog.Bool("each", true))
	}
	set.Prefix, set.Each = []byte(prefix), each
	command := &trivetpb.Command{Command: &trivetpb.Command_QuotaSet{QuotaSet: set}}
	if p := firstProblem(c.refuseGuards(), store.CheckCommand(command, c.srv.limits)); p != nil {
		return p
	}
	if _, p := c.authorizeAndCommit(c.stamp(command)); p != nil {
		return p
	}
	c.respond(http.StatusOK, media.JSON, encode.Quota(prefix, set.LimitBytes))
	return nil
}

// listQuotas serves GET /v1/quotas.
func (s *Server) listQuotas(c *call) *trivetpb.Problem {
	freshness, p := request.Freshness(&c.query)
	if p := firstProblem(p, request.NoPrecondition(c.r.Header)); p != nil {
		return p
	}
	v, p := c.view(freshness, 0)
	if p != nil {
		return p
	}
	defer v.Close()
	if p := c.may((*access.Token).ForAdmin); p != nil {
		return p
	}
	doc := c.newDocument(media.JSON)
	doc.Quotas(v.PrefixQuotas(), v.ChildQuotas(), v.QuotaOverrides)
	doc.end()
	return nil
}

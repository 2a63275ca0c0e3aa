package httpapi

import (
	"log/slog"
	"net/http"
	"strconv"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/access"
	"trivet/store"
	"trivet/trivetpb"
)

var quotaFields = []string{"limit_bytes", "indexes"}

// putQuota serves PUT /v1/quotas.
func (s *Server) putQuota(c *call) *trivetpb.Problem {
	set, p := decodeQuota(c.readJSON)
	if p != nil {
		return p
	}
	return c.setQuota(set)
}

// deleteQuota serves DELETE /v1/quotas.
func (s *Server) deleteQuota(c *call) *trivetpb.Problem {
	if p := c.noBody(); p != nil {
		return p
	}
	return c.setQuota(&trivetpb.QuotaSet{})
}

func (c *call) setQuota(set *trivetpb.QuotaSet) *trivetpb.Problem {
	prefix, _ := c.query.get("prefix")
	c.describe(slog.String("prefix", prefix), slog.Uint64("limit_bytes", set.LimitBytes))
	if set.Indexes != nil {
		c.describe(slog.Bool("indexes", *set.Indexes))
	}
	set.Prefix = []byte(prefix)
	command := &trivetpb.Command{Command: &trivetpb.Command_QuotaSet{QuotaSet: set}}
	if p := firstProblem(c.refuseGuards(), store.CheckCommand(command, c.srv.limits)); p != nil {
		return p
	}
	if _, p := c.proposeOne(command); p != nil {
		return p
	}
	c.answer(http.StatusOK, jsonType, encodeQuota(prefix, set.LimitBytes))
	return nil
}

func appendQuotaLimit(b []byte, prefix string, limit uint64) []byte {
	return appendNumber(appendText(append(b, '{'), "prefix", prefix), `,"limit_bytes":`, limit)
}

// listQuotas serves GET /v1/quotas.
func (s *Server) listQuotas(c *call) *trivetpb.Problem {
	freshness, p := parseRead(&c.query)
	if p := firstProblem(p, noPrecondition(c.r.Header)); p != nil {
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
	quotas := v.PrefixQuotas()
	doc := c.newDocument(jsonType)
	doc.writeQuotas(quotas)
	doc.end()
	return nil
}

// decodeQuota decodes a quota without its prefix.
func decodeQuota(body jsonBody) (*trivetpb.QuotaSet, *trivetpb.Problem) {
	set := &trivetpb.QuotaSet{}
	_, p := body.decode(smallDocumentBytes, form{quotaFields, strictjson.Fields(0), func(d *decoder, place int) (err *strictjson.Error) {
		if quotaFields[place] == "indexes" {
			set.Indexes = new(bool)
			*set.Indexes, err = d.Bool()
		} else if set.LimitBytes, err = d.Uint(maxNumber); err == nil && set.LimitBytes == 0 {
			err = d.Fail("must be positive; DELETE removes a quota")
		}
		return err
	}})
	return set, p
}

// writeQuotas writes a list of prefix quotas.
func (w *writer) writeQuotas(quotas []store.PrefixQuota) {
	w.buf.b = append(w.buf.b, `{"quotas":`...)
	w.appendArray(len(quotas), func(b []byte, i int) []byte {
		q := quotas[i]
		b = appendNumber(appendQuotaLimit(b, q.Prefix, q.LimitBytes), `,"used_bytes":`, q.UsedBytes)
		b = strconv.AppendBool(append(b, `,"indexes":`...), q.Indexes)
		return append(strconv.AppendBool(append(b, `,"counting":`...), q.Counting()), '}')
	})
	w.buf.b = append(w.buf.b, '}', '\n')
}

// encodeQuota encodes the new limit of a prefix.
func encodeQuota(prefix string, limit uint64) []byte {
	return append(appendQuotaLimit(nil, prefix, limit), '}', '\n')
}

package httpapi

import (
	"log/slog"
	"net/http"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/access"
	"trivet/store"
	"trivet/trivetpb"
)

var quotaFields = []string{"limit_bytes", "indexes"}

// putQuota serves PUT /v1/quotas.
func (s *Server) putQuota(c *call) *trivetpb.Problem {
	set := &trivetpb.QuotaSet{}
	_, p := c.readForm(smallDocumentBytes, form{quotaFields, strictjson.Fields(0), func(d *decoder, place int) (err *strictjson.Error) {
		if quotaFields[place] == "indexes" {
			set.Indexes = new(bool)
			*set.Indexes, err = d.Bool()
		} else if set.LimitBytes, err = d.Uint(maxNumber); err == nil && set.LimitBytes == 0 {
			err = d.Fail("must be positive; DELETE removes a quota")
		}
		return err
	}})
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
	c.answer(http.StatusOK, jsonType, append(appendQuotaLimit(nil, prefix, set.LimitBytes), '}', '\n'))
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
	doc.buf.b = append(doc.buf.b, `{"quotas":`...)
	doc.appendArray(len(quotas), func(b []byte, i int) []byte {
		q := quotas[i]
		b = appendNumber(appendQuotaLimit(b, q.Prefix, q.LimitBytes), `,"used_bytes":`, q.UsedBytes)
		b = strconv.AppendBool(append(b, `,"indexes":`...), q.Indexes)
		return append(strconv.AppendBool(append(b, `,"counting":`...), q.Counting()), '}')
	})
	doc.buf.b = append(doc.buf.b, '}', '\n')
	doc.end()
	return nil
}

// quotasNow returns all prefix quotas. The store limits their number.
func quotasNow(data *store.Store) []store.PrefixQuota {
	v, err := data.View(0)
	if err != nil {
		return nil // a snapshot is being loaded
	}
	defer v.Close()
	return v.PrefixQuotas()
}

// quotaRows defines the metrics of prefix quotas.
func quotaRows(row func(kind prometheus.ValueType, name, help string, collect func(*nodeFigures, func(float64, ...string)), labels ...string)) {
	perQuota := func(name, help string, value func(store.PrefixQuota) uint64) {
		row(prometheus.GaugeValue, name, help, func(f *nodeFigures, emit func(float64, ...string)) {
			for _, q := range f.quotas {
				emit(float64(value(q)), q.Prefix)
			}
		}, "prefix")
	}
	perQuota("trivet_prefix_bytes", "Size of the keys under a prefix that has a quota, with their index entries if it counts them.", func(q store.PrefixQuota) uint64 { return q.UsedBytes })
	perQuota("trivet_prefix_quota_bytes", "Maximum size of the keys under the prefix.", func(q store.PrefixQuota) uint64 { return q.LimitBytes })
}

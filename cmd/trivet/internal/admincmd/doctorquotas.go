package admincmd

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/doctor"
	"trivet/internal/units"
)

// quotaNoticePercent is the usage from which a prefix quota is reported.
const quotaNoticePercent = 80

// examineQuotas reports the prefix quotas that are nearly full of keys that are not evictable.
func examineQuotas(ctx context.Context, c *connect.RawClient, endpoint string, timeout time.Duration) (findings []doctor.Finding) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var list quotasJSON
	if err := c.GetJSON(ctx, endpoint+quotasPath, &list, http.StatusOK); err != nil {
		return []doctor.Finding{{What: "prefix quotas", Level: doctor.Skipped, Found: "not examined: " + err.Error()}}
	}
	parents := map[string]bool{}
	for _, q := range list.Quotas {
		if q.Each {
			parents[q.Prefix] = true
		}
		parent := q.Prefix[:strings.LastIndexByte(strings.TrimSuffix(q.Prefix, "/"), '/')+1]
		switch percent := 100 * float64(q.Used-q.Evictable) / float64(q.Limit); {
		case q.Override && parents[parent]: // the finding of its parent counts it
		case q.NearLimit > 0:
			findings = append(findings, doctor.Finding{
				What: "children of " + connect.Printable(q.Prefix), Level: doctor.Warning,
				Found:  fmt.Sprintf("%d of %d use at least %d%% of their quota", q.NearLimit, q.Children, quotaNoticePercent),
				Remedy: "find them with trivet usage, and delete keys there or raise their quota with trivet quota set",
			})
		case !q.Each && percent >= quotaNoticePercent:
			findings = append(findings, doctor.Finding{
				What: "quota of " + connect.Printable(q.Prefix), Level: doctor.Warning,
				Found:  fmt.Sprintf("%.0f%% of %v used (should be below %d%%)", percent, units.Size(q.Limit), quotaNoticePercent),
				Remedy: "delete keys or finish jobs there, or raise it with trivet quota set",
			})
		}
	}
	return findings
}

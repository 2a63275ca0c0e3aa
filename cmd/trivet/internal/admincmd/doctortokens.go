package admincmd

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/doctor"
	"trivet/internal/units"
)

// tokenNotice is how long before its expiry a token is reported. The alert TrivetTokenExpires uses the same time.
const tokenNotice = 7 * 24 * time.Hour

// examineTokens reports the tokens that expire soon, except join tokens. Without admin permission, it sees only
// the caller's own token.
func examineTokens(ctx context.Context, c *connect.RawClient, endpoint string, timeout time.Duration) (findings []doctor.Finding) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var list struct{ Tokens []tokenJSON }
	if err := c.GetJSON(ctx, endpoint+"/v1/tokens", &list, http.StatusOK); err != nil {
		findings = append(findings, doctor.Finding{What: "other tokens", Level: doctor.Skipped, Found: "not examined: " + err.Error()})
		var own tokenJSON
		if c.GetJSON(ctx, endpoint+"/v1/tokens/self", &own, http.StatusOK) == nil {
			list.Tokens = []tokenJSON{own}
		}
	}
	for _, t := range list.Tokens {
		remaining, err := units.ParseDuration(t.Remaining) // Remaining is empty, which is an error, if the token never expires
		if err != nil || t.Join || remaining >= tokenNotice {
			continue
		}
		remedy := "create a token with the same name, replace the token files, and run trivet token revoke " + t.ID
		if t.Certificate != "" {
			remedy = "to renew it, repeat trivet token create with --certificate " + t.Certificate + " and a new --ttl"
		}
		found := fmt.Sprintf("%s expires in %v (at least 7 days)", t.ID, remaining.Round(time.Second))
		findings = append(findings, doctor.Finding{What: "token " + t.Name, Level: doctor.Warning, Found: found, Remedy: remedy})
	}
	if len(findings) == 0 && len(list.Tokens) > 0 {
		return []doctor.Finding{{What: "tokens", Level: doctor.OK, Found: "none expires within 7 days"}}
	}
	return findings
}

package admincmd

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/doctor"
	"trivet/internal/apijson"
)

// tokenNotice is how long before its expiry a token is reported. The alert TrivetTokenExpires uses the same time.
const tokenNotice = 7 * 24 * time.Hour

// examineTokens reports the tokens that expire soon, except join tokens. Without admin permission, it sees only
// the caller's own token.
func examineTokens(ctx context.Context, c *connect.RawClient, endpoint string, timeout time.Duration) (findings []doctor.Finding) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var list apijson.Tokens
	err := c.GetJSON(ctx, endpoint+"/v1/tokens", &list, http.StatusOK)
	tokens := list.Tokens.Slice()
	if err != nil {
		findings = append(findings, doctor.Finding{What: "other tokens", Level: doctor.Skipped, Found: "not examined: " + err.Error()})
		var own apijson.Token
		if c.GetJSON(ctx, endpoint+"/v1/tokens/self", &own, http.StatusOK) == nil {
			tokens = []apijson.Token{own}
		}
	}
	for _, t := range tokens {
		remaining := time.Duration(apijson.Value(t.Remaining))
		if t.Remaining == nil || t.Join || remaining >= tokenNotice {
			continue
		}
		remedy := "create a token with the same name, replace the token files, and run trivet token revoke " + t.ID
		if t.Certificate != "" {
			remedy = "to renew it, repeat trivet token create with --certificate " + t.Certificate + " and a new --ttl"
		}
		found := fmt.Sprintf("%s expires in %v (at least 7 days)", t.ID, remaining.Round(time.Second))
		findings = append(findings, doctor.Finding{What: "token " + t.Name, Level: doctor.Warning, Found: found, Remedy: remedy})
	}
	if len(findings) == 0 && len(tokens) > 0 {
		return []doctor.Finding{{What: "tokens", Level: doctor.OK, Found: "none expires within 7 days"}}
	}
	return findings
}

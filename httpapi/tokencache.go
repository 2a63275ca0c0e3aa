package httpapi

import (
	"trivet/internal/access"
	"trivet/internal/trivetpb"
)

// TokenCache supplies the tokens that a member knew before it restarted. A member applies its log only once it
// has a leader, so without the cache, nobody could authenticate to ask a leaderless member for its status.
type TokenCache interface {
	// Find returns the token with this ID. It returns nil if there is none, or if the member's state
	// is at least as recent as the cache.
	Find(id uint64) *trivetpb.APIToken
}

// cachedCaller authenticates a secret or a client certificate's identities against Config.TokenCache. It
// returns nil if no single cached token matches, or if rs is not one of the monitoring resources listed below.
func cachedCaller(cache TokenCache, rs *resource, secret string, identities []string) *access.Token {
	if cache == nil || rs == nil {
		return nil
	}
	switch rs.path {
	case "/readyz", "/metrics", "/v1/status", "/v1/cluster", "/v1/activity":
	default:
		return nil
	}
	if id, hash, err := access.ParseSecret(secret); err == nil {
		if t := cache.Find(id); t != nil && t.Certificate == "" && access.New(t).Is(hash) {
			return access.New(t)
		}
	}
	var bound *access.Token
	for _, identity := range identities {
		if t := cache.Find(access.IDOf(access.IdentityHash(identity))); t != nil && t.Certificate == identity {
			if bound != nil && bound.Id != t.Id {
				return nil // the identities are bound to different tokens
			}
			bound = access.New(t)
		}
	}
	return bound
}

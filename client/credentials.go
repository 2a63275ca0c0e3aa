package client

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"trivet/client/internal/apitoken"
	"trivet/internal/tlsconn"
)

// API token rotation
//
// With Config.TokenFile, the token can change while the client is in use. The client rereads the file
// periodically, and immediately after a 401. If the token has changed, it retries the request with the new one.
// That is safe for every write, because a 401 means that nothing was applied.
//
// Sessions, leases and idempotency keys are owned by the name of the token that created them, and the new token
// may have another name. New writes therefore get a new session after a change. Work started with the old token
// keeps using it until the cluster rejects it (keptCredential). If the new token's name differs, the cluster
// does not reveal the result of such a write, and its outcome is unknown.

// tokenReloadInterval is the interval at which the token file is reread while the client is in use.
const tokenReloadInterval = 3 * time.Second

// credential is an immutable token, ready to send. nil means no token. Credentials are compared by pointer.
type credential struct {
	header string // the value of the Authorization header
	// ofCluster is set for a Trivet API token, as opposed to a token for a proxy in front of the members.
	// A malformed one counts too, because it may still contain the secret.
	ofCluster bool
}

func newCredential(token string) *credential {
	if token == "" {
		return nil
	}
	return &credential{"Bearer " + token, strings.HasPrefix(token, apitoken.Prefix)}
}

// sendsToken reports whether to send the token to member n. A token for a proxy is always sent.
func (c *Client) sendsToken(t *credential, n *node) bool {
	return t != nil && (!t.ofCluster || c.credentials.policy.Allows(n.Base))
}

// credentials holds the client's current token.
type credentials struct {
	file    string // Config.TokenFile; empty if the token cannot change
	policy  tlsconn.TokenPolicy
	log     *slog.Logger
	start   time.Time
	present atomic.Pointer[credential]
	// reloadedAt is when the file was last read, in nanoseconds since start.
	reloadedAt atomic.Int64

	mu sync.Mutex // held while the file is read
	// warned is set once a read failure has been logged, until a read succeeds.
	warned bool
}

// open loads the initial token.
func (cs *credentials) open(cfg *Config) error {
	cs.file, cs.log, cs.start = cfg.TokenFile, cfg.Logger, time.Now()
	cs.policy = tlsconn.NewTokenPolicy(cfg.Endpoints, cfg.TLS)
	token := cfg.Token
	if cs.file != "" {
		var again bool
		var err error
		if token, again, err = apitoken.ReadFile(cs.file); err != nil {
			return err
		}
		if !again {
			cs.file = ""
		}
	}
	cs.present.Store(newCredential(token))
	return nil
}

// due reports whether the file should be reread. It returns true at most once per interval.
func (cs *credentials) due() bool {
	if cs.file == "" {
		return false
	}
	now, last := int64(time.Since(cs.start)), cs.reloadedAt.Load()
	return time.Duration(now-last) >= tokenReloadInterval && cs.reloadedAt.CompareAndSwap(last, now)
}

// reload rereads the file. On failure it keeps the current token, because the file may be in the middle of being
// replaced.
func (cs *credentials) reload() {
	if cs.file == "" {
		return
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	token, _, err := apitoken.ReadFile(cs.file)
	cs.reloadedAt.Store(int64(time.Since(cs.start)))
	if err != nil {
		if !cs.warned {
			cs.log.Warn("trivet: cannot read the token file; keeping the current token", "error", err)
		}
		cs.warned = true
		return
	}
	cs.warned = false
	next := newCredential(token)
	if old := cs.present.Load(); old.header != next.header {
		cs.present.Store(next)
		cs.log.Info("trivet: loaded a new token", "file", cs.file)
	}
}

// after returns the token to use after a member has rejected sentToken. It rereads the file unless the token
// has already changed.
func (cs *credentials) after(sentToken *credential) *credential {
	if cs.present.Load() == sentToken {
		cs.reload()
	}
	return cs.present.Load()
}

// awaitOther waits for the token to change, without contacting the cluster. It returns false if the token
// cannot change or ctx ends.
func (cs *credentials) awaitOther(ctx context.Context, than *credential) bool {
	for cs.after(than) == than {
		if cs.file == "" || !sleep(ctx, tokenReloadInterval) {
			return false
		}
	}
	return ctx.Err() == nil
}

// keptCredential pins the token with which a session, idempotency key or kept-alive lease is used, because the
// resource is owned by that token's name. Requests that carry it use the pinned token until the cluster rejects
// it.
type keptCredential struct {
	atomic.Pointer[credential]
	// replaced is set once the cluster has rejected the original token. Its replacement may have another name.
	replaced atomic.Bool
}

func (cs *credentials) keep() *keptCredential {
	k := &keptCredential{}
	k.Store(cs.present.Load())
	return k
}

// isOf reports whether the pinned token is the client's current token and has never been replaced.
func (k *keptCredential) isOf(cs *credentials) bool {
	return !k.replaced.Load() && k.Load() == cs.present.Load()
}

// credentialFor returns the token for the next attempt of a request.
func (c *Client) credentialFor(r *request) *credential {
	if r.kept == nil && r.identified && !r.hasSession {
		r.kept = c.credentials.keep() // the token's name will own the idempotency key
	}
	if r.kept != nil {
		return r.kept.Load()
	}
	return c.credentials.present.Load()
}

// allowRetryWithNewToken makes an authentication error retryable if a different token is now available.
func (c *Client) allowRetryWithNewToken(r *request, e *Error) {
	if e.Code != codeUnauthenticated {
		return
	}
	next := c.credentials.after(r.sentToken)
	if next == r.sentToken {
		return
	}
	if r.kept != nil && r.kept.CompareAndSwap(r.sentToken, next) {
		r.kept.replaced.Store(true)
	}
	e.Retryable = true
}

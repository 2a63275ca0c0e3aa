package client

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"trivet/client/internal/apitoken"
)

// The API token that requests show, and what happens if it changes.
//
// With Config.TokenFile the token can be replaced while the client is in use. The client looks at the
// file now and then, and at once if a node refuses the token (401). If the file has another token by
// then, the request is sent again with that. A 401 says that nothing was done, so this is safe for
// every write.
//
// A session, a lease and an idempotency key belong to the name of the token that made them, and the
// next token may have another name. So new writes get a new session when the token has changed. What
// was begun with the old token goes on with that for as long as the cluster accepts it, and only then
// with the new one (keptCredential). If that has another name, the cluster does not say what became of
// the write, and its outcome is unknown.

// lookEvery is how often the client looks at the token's file while it is used.
const lookEvery = 3 * time.Second

// credential is a token in the form in which requests show it; nil if there is none. It is never
// changed. Two are the same token only if they are the same pointer.
type credential struct {
	header string // the value of Authorization
	// ofCluster: it is an API token, and not something that a proxy in front of the nodes asks for.
	ofCluster bool
}

func newCredential(token string) *credential {
	if token == "" {
		return nil
	}
	return &credential{"Bearer " + token, apitoken.Valid(token)}
}

// shows reports whether a request to the node shows the token. With Config.TLS, a token of the cluster is
// never sent over plain HTTP, where others could read it: a closed node refuses plain HTTP anyway, and an
// open one asks for no token.
func (c *Client) shows(t *credential, n *node) bool {
	return t != nil && (c.cfg.TLS == nil || n.Base.Scheme != "http" || !t.ofCluster)
}

// credentials has the client's present token.
type credentials struct {
	file    string // Config.TokenFile; empty if the token cannot change
	log     *slog.Logger
	start   time.Time
	present atomic.Pointer[credential]
	// looked is when the file was last looked at, in nanoseconds since start.
	looked atomic.Int64

	mu sync.Mutex // held while the file is read
	// complained: the last attempt to read the file failed, and that was logged.
	complained bool
}

// open sets the token of a configuration.
func (cs *credentials) open(cfg *Config) error {
	cs.file, cs.log, cs.start = cfg.TokenFile, cfg.Logger, time.Now()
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

// due reports whether it is time to look at the file. It does so once for each time.
func (cs *credentials) due() bool {
	if cs.file == "" {
		return false
	}
	now, last := int64(time.Since(cs.start)), cs.looked.Load()
	return time.Duration(now-last) >= lookEvery && cs.looked.CompareAndSwap(last, now)
}

// look reads the file. If that fails, the token stays as it is: somebody may just be replacing it.
func (cs *credentials) look() {
	if cs.file == "" {
		return
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	token, _, err := apitoken.ReadFile(cs.file)
	cs.looked.Store(int64(time.Since(cs.start)))
	if err != nil {
		if !cs.complained {
			cs.log.Warn("trivet: cannot read the token file; keeping the current token", "error", err)
		}
		cs.complained = true
		return
	}
	cs.complained = false
	next := newCredential(token)
	if old := cs.present.Load(); old.header != next.header {
		cs.present.Store(next)
		cs.log.Info("trivet: loaded a new token", "file", cs.file)
	}
}

// after returns the present token, after a node has refused the one that was shown. It looks at the
// file unless the token has changed already.
func (cs *credentials) after(shown *credential) *credential {
	if cs.present.Load() == shown {
		cs.look()
	}
	return cs.present.Load()
}

// awaitOther waits until there is another token than this one. It returns false if there will be none,
// or if the context has ended. It asks no node.
func (cs *credentials) awaitOther(ctx context.Context, than *credential) bool {
	for cs.after(than) == than {
		if cs.file == "" || !sleep(ctx, lookEvery) {
			return false
		}
	}
	return ctx.Err() == nil
}

// keptCredential is the token of something that belongs to a token's name: a session, a lease or an
// idempotency key. All requests about that thing show this token.
type keptCredential struct {
	atomic.Pointer[credential]
	// replaced: the cluster has refused the token with which the thing was made. The present one may
	// have another name.
	replaced atomic.Bool
}

func (cs *credentials) keep() *keptCredential {
	k := &keptCredential{}
	k.Store(cs.present.Load())
	return k
}

// isOf reports whether the thing was made with the present token.
func (k *keptCredential) isOf(cs *credentials) bool {
	return !k.replaced.Load() && k.Load() == cs.present.Load()
}

// credentialFor returns the token for the next attempt of a request.
func (c *Client) credentialFor(r *request) *credential {
	if r.kept == nil && r.identified && !r.hasSession {
		r.kept = c.credentials.keep() // the idempotency key will belong to its name
	}
	if r.kept != nil {
		return r.kept.Load()
	}
	return c.credentials.present.Load()
}

// noteRefusal makes an error retryable if the node has refused the token that the request showed, and
// there is another one now.
func (c *Client) noteRefusal(r *request, e *Error) {
	if e.Code != codeUnauthenticated {
		return
	}
	next := c.credentials.after(r.shown)
	if next == r.shown {
		return
	}
	if r.kept != nil && r.kept.CompareAndSwap(r.shown, next) {
		r.kept.replaced.Store(true)
	}
	e.Retryable = true
}

package blackbox

import (
	"bytes"
	"crypto/tls"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf16"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/access"
)

// The client generates tokens in the format that the cluster expects.
func TestTokensAreCreatedListedAndRevoked(t *testing.T) {
	r := newSecuredRealm(t, 1)
	admin := open(t, r.config())
	ctx := within(t)
	rules := []client.TokenRule{
		{Of: client.RuleOfKeys, Prefix: "app/", Right: client.RightWrite},
		{Of: client.RuleOfKeys, Prefix: "app/\xff", Right: client.RightNone},
		{Of: client.RuleOfLocks, All: true, Right: client.RightRead},
		{Of: client.RuleOfPools, Prefix: "web", Right: client.RightWrite},
	}
	secret, created, err := admin.TokenCreate(ctx, client.NewToken{Name: "app", Rules: rules, Metrics: true, TTL: time.Hour})
	require.NoError(t, err)
	id, _, err := access.ParseSecret(secret)
	require.NoError(t, err)
	require.Equal(t, access.FormatID(id), created.ID)
	require.Equal(t, rules, created.Rules)
	require.True(t, created.Metrics)
	require.Positive(t, created.Remaining)

	cfg := r.config()
	cfg.Token = secret
	c := open(t, cfg)
	own, err := c.TokenSelf(ctx)
	require.NoError(t, err)
	require.Equal(t, created.ID, own.ID)
	require.Equal(t, rules, own.Rules)
	_, err = c.Put(ctx, "app/x", nil)
	require.NoError(t, err)
	_, err = c.Put(ctx, "other", nil)
	e := requireError(t, err, client.NotApplied, client.ErrPermissionDenied, client.ErrDenied)
	require.Contains(t, e.Detail, `lacks: write for the key "other"`)
	require.NotErrorIs(t, err, client.ErrUnauthenticated)
	_, _, err = c.TokenCreate(ctx, client.NewToken{Name: "more", Admin: true})
	requireError(t, err, client.NotApplied, client.ErrPermissionDenied)

	all, err := admin.Tokens(ctx)
	require.NoError(t, err)
	require.Len(t, all, 2)
	require.NoError(t, admin.TokenRevoke(ctx, created.ID))
	requireError(t, admin.TokenRevoke(ctx, created.ID), client.NotApplied, client.ErrTokenNotFound)
	err = admin.TokenRevoke(ctx, secret)
	requireError(t, err, client.NotApplied, client.ErrTokenNotFound)
	require.NotContains(t, err.Error(), secret[len("tv1.")+17:])
	_, err = c.Put(ctx, "app/x", nil)
	requireError(t, err, client.NotApplied, client.ErrUnauthenticated, client.ErrDenied)
	_, err = c.Get(ctx, "app/x")
	requireError(t, err, client.NotApplied, client.ErrUnauthenticated)

	_, _, err = admin.TokenCreate(ctx, client.NewToken{Name: "x", Rules: []client.TokenRule{{Of: "people", Right: client.RightRead}}})
	requireError(t, err, client.NotApplied, client.ErrBadRequest)
	_, _, err = admin.TokenCreate(ctx, client.NewToken{Name: "x", TTL: -1})
	requireError(t, err, client.NotApplied, client.ErrBadRequest)
	_, _, err = admin.TokenCreate(ctx, client.NewToken{})
	requireError(t, err, client.NotApplied, client.ErrBadRequest)
	_, err = open(t, client.Config{Endpoints: newRealm(t, 1).endpoints("http")}).TokenSelf(ctx)
	requireError(t, err, client.NotApplied, client.ErrTokenNotFound)
}

// Token files are accepted as editors, shells and Windows save them. Errors explain the problem without
// revealing any of the token.
func TestTokenFileAcceptsCommonEncodingsAndErrorsOmitTheToken(t *testing.T) {
	token, _ := access.Secret([32]byte{1, 2, 3})
	utf16Of := func(text string, low int) (b []byte) {
		for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
			pair := [2]byte{byte(unit), byte(unit >> 8)}
			b = append(b, pair[low], pair[1-low])
		}
		return b
	}
	path := filepath.Join(t.TempDir(), "token")
	for _, good := range [][]byte{
		[]byte(token), []byte(token + "\n"), []byte(" \t" + token + "\r\n\r\n"), []byte("\ufeff" + token + "\r\n"),
		utf16Of(token+"\r\n", 0), utf16Of(token, 1), []byte("of-a-proxy"),
	} {
		require.NoError(t, os.WriteFile(path, good, 0o600))
		c, err := client.Open(t.Context(), client.Config{TokenFile: path})
		require.NoError(t, err, "%q", good)
		require.NoError(t, c.Close())
	}
	for _, bad := range [][]byte{
		nil, []byte(" \n"), []byte(token + " " + token), []byte(token[:len(token)-1]), []byte(token + "A"),
		utf16Of(token, 0)[:41], []byte("\xff" + token), []byte("pass\x00word"), bytes.Repeat([]byte(token), 2000),
	} {
		require.NoError(t, os.WriteFile(path, bad, 0o600))
		_, err := client.Open(t.Context(), client.Config{TokenFile: path})
		require.ErrorContains(t, err, path)
		require.NotContains(t, err.Error(), token[24:30])
	}
	_, err := client.Open(t.Context(), client.Config{TokenFile: path + "/none"})
	require.ErrorContains(t, err, path)
	_, err = client.Open(t.Context(), client.Config{TokenFile: path, Token: token})
	require.ErrorContains(t, err, "mutually exclusive")
}

// A token is replaced while calls are made, and no call fails. The old one is revoked right after the
// new one is in the file, so that the client learns of the change from a refusal.
func TestCallsSucceedDuringAPITokenRotation(t *testing.T) {
	r := newSecuredRealm(t, 3)
	first := r.token("app")
	path := tokenFile(t, first)
	var log bytes.Buffer
	cfg := r.config()
	cfg.Token, cfg.TokenFile = "", path
	cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	c, err := client.Open(t.Context(), cfg)
	require.NoError(t, err)
	ctx := within(t)
	lease, err := c.LeaseGrant(ctx, time.Minute)
	require.NoError(t, err)
	lock, err := c.Lock(ctx, "l")
	require.NoError(t, err)
	var callers sync.WaitGroup
	stop := make(chan struct{})
	sums := make([]int64, 8)
	for i := range sums {
		callers.Go(func() {
			key := string(rune('a' + i))
			for {
				select {
				case <-stop:
					return
				default:
				}
				sum, err := c.Add(ctx, key, 1)
				if sums[i]++; err != nil || sum != sums[i] {
					t.Errorf("%s is %d and not %d: %v", key, sum, sums[i], err)
					return
				}
				if _, err := c.Get(ctx, key); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	tokens := []string{first}
	for range 5 {
		tokens = append(tokens, r.token("app"))
		writeToken(t, path, tokens[len(tokens)-1])
		r.revoke(tokens[len(tokens)-2])
		_, err = c.LeaseKeepAlive(ctx, lease.ID)
		require.NoError(t, err)
	}
	close(stop)
	callers.Wait()
	require.NoError(t, lock.Unlock(ctx))
	require.NoError(t, c.Close())
	require.Contains(t, log.String(), "loaded a new token")
	for _, token := range tokens {
		require.NotContains(t, log.String(), token[len("tv1.")+17:])
	}
}

// A write with an idempotency key is repeated with the next token, and under the same key.
func TestIdempotencyKeySurvivesTokenRotation(t *testing.T) {
	r := newSecuredRealm(t, 1)
	old, next := r.token("app"), r.token("app")
	path := tokenFile(t, old)
	cfg := r.config()
	cfg.Token, cfg.TokenFile = "", path
	c := open(t, cfg)
	ctx := within(t)
	first, err := c.Put(ctx, "k", nil, client.WithIdempotencyKey("one"))
	require.NoError(t, err)
	writeToken(t, path, next)
	r.revoke(old)
	again, err := c.Put(ctx, "k", nil, client.WithIdempotencyKey("one"))
	require.NoError(t, err)
	require.True(t, again.Replayed)
	require.Equal(t, first.Revision, again.Revision)
}

// The next token may have another name, to which the session of the client does not belong.
func TestClientOpensANewSessionAfterSwitchingToATokenWithAnotherName(t *testing.T) {
	r := newSecuredRealm(t, 1)
	old, next := r.token("old"), r.token("next")
	path := tokenFile(t, old)
	cfg := r.config()
	cfg.Token, cfg.TokenFile = "", path
	c := open(t, cfg)
	ctx := within(t)
	for i, token := range []string{old, next, old} {
		writeToken(t, path, token)
		if i == 1 {
			r.revoke(old)
		}
		if i == 2 {
			r.revoke(next)
			_, err := c.Add(ctx, "sum", 1)
			requireError(t, err, client.NotApplied, client.ErrUnauthenticated)
			break
		}
		for n := range 3 {
			sum, err := c.Add(ctx, "sum", 1)
			require.NoError(t, err)
			require.EqualValues(t, 3*i+n+1, sum)
			_, err = c.LeaseGrant(ctx, time.Minute)
			require.NoError(t, err)
		}
	}
}

// Watches and caches end when their token is revoked, and say why.
func TestARevokedTokenEndsWatchesAndCaches(t *testing.T) {
	t.Parallel() // it mostly waits
	r := newSecuredRealm(t, 3)
	token := r.token("app")
	cfg := r.config()
	cfg.Token = token
	c := open(t, cfg)
	ctx := within(t)
	k, err := c.Cache(ctx, client.All(), client.WithMaxAge(10*time.Millisecond))
	require.NoError(t, err)
	var watches sync.WaitGroup
	synced := make(chan struct{}, 3)
	for range cap(synced) { // they share a stream
		watches.Go(func() {
			var last error
			for f, err := range c.Watch(ctx, client.Prefix("k")) {
				if last = err; f.Kind == client.FrameSynced {
					synced <- struct{}{}
				}
			}
			requireError(t, last, client.NotApplied, client.ErrUnauthenticated)
		})
	}
	for range cap(synced) {
		<-synced
	}
	r.revoke(token)
	watches.Wait()
	for err == nil {
		_, err = k.Get(ctx, "k")
		if errors.Is(err, client.ErrNotFound) {
			err = nil // served from memory
		}
	}
	requireError(t, err, client.NotApplied, client.ErrUnauthenticated)
}

// A cache sends no requests while its token is rejected, and resumes with a new token.
func TestCacheResumesWithANewToken(t *testing.T) {
	r := newSecuredRealm(t, 1)
	old, next := r.token("app"), r.token("app")
	path := tokenFile(t, old)
	cfg := r.config()
	cfg.Token, cfg.TokenFile = "", path
	c := open(t, cfg)
	ctx := within(t)
	k, err := c.Cache(ctx, client.All(), client.WithMaxAge(10*time.Millisecond))
	require.NoError(t, err)
	r.revoke(old)
	for !errors.Is(err, client.ErrUnauthenticated) {
		_, err = k.Get(ctx, "k")
	}
	writeToken(t, path, next)
	for !errors.Is(err, client.ErrNotFound) {
		require.NoError(t, ctx.Err())
		_, err = k.Get(ctx, "k")
	}
}

// A lock whose token was revoked is lost when its TTL ends, and the error names the token as the cause.
func TestLockIsLostAfterItsHoldersAPITokenIsRevoked(t *testing.T) {
	r := newSecuredRealm(t, 1)
	token := r.token("app")
	cfg := r.config()
	cfg.Token = token
	c := open(t, cfg)
	lock, err := c.Lock(within(t), "l", client.WithTTL(time.Second))
	require.NoError(t, err)
	r.revoke(token)
	<-lock.Lost()
	require.ErrorIs(t, lock.Err(), client.ErrLockLost)
	require.ErrorIs(t, lock.Err(), client.ErrUnauthenticated)
}

// A watch goes on with the next token, without a gap.
func TestWatchResumesWithANewToken(t *testing.T) {
	r := newSecuredRealm(t, 1)
	old, next := r.token("app"), r.token("app")
	path := tokenFile(t, old)
	cfg := r.config()
	cfg.Token, cfg.TokenFile = "", path
	c := open(t, cfg)
	ctx := within(t)
	seen := 0
	for f, err := range c.Watch(ctx, client.Prefix("k")) {
		require.NoError(t, err)
		if f.Kind == client.FrameChange {
			require.EqualValues(t, seen+1, f.Events[0].Item.Version)
			if seen++; seen == 4 {
				break
			}
			if seen == 2 {
				writeToken(t, path, next)
				r.revoke(old)
			}
		}
		_, err := c.Put(ctx, "k", nil)
		require.NoError(t, err)
	}
	require.Equal(t, 4, seen)
}

// With Config.TLS, an API token is never sent unencrypted. A token for a proxy is still sent.
func TestTokenIsNotSentOverPlainHTTPIfTLSIsConfigured(t *testing.T) {
	shown := make(chan string, 1)
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case shown <- r.Header.Get("Authorization"):
		default:
		}
		w.WriteHeader(http.StatusBadRequest)
	}))
	defer plain.Close()
	secret, _ := access.Secret([32]byte{1})
	for _, c := range []struct {
		token string
		tls   *tls.Config
		sent  bool
	}{{secret, &tls.Config{}, false}, {secret, nil, true}, {"of-a-proxy", &tls.Config{}, true}} {
		cl := open(t, client.Config{Endpoints: []string{plain.URL}, Token: c.token, TLS: c.tls, DisableDiscovery: true})
		_, err := cl.Get(within(t), "a")
		require.Error(t, err)
		require.Equal(t, c.sent, <-shown == "Bearer "+c.token)
	}
}

// securedWire stands for members that ask for HTTPS, and records the URLs that are sent a token.
type securedWire struct {
	mu    sync.Mutex
	shown map[string]bool
}

func (w *securedWire) RoundTrip(r *http.Request) (*http.Response, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.Header.Get("Authorization") != "" {
		w.shown[r.URL.Scheme+"://"+r.URL.Host] = true
	}
	response := httptest.NewRecorder()
	switch {
	case r.URL.Scheme == "http":
		response.Header().Set("Content-Type", "application/problem+json")
		response.WriteHeader(http.StatusUpgradeRequired)
		response.WriteString(`{"code":"https_required","outcome":"not_applied","retryable":true}`)
	case r.URL.Path == "/v1/cluster":
		response.Header().Set("Content-Type", "application/json")
		response.WriteString(`{"cluster":"c","leader":"n2","members":[{"id":"n2","api":"http://member:1","healthy":true}]}`)
	}
	return response.Result(), nil
}

func TestTokenIsSentOverPlainHTTPOnlyWhereAnEndpointAsksForIt(t *testing.T) {
	secret, _ := access.Secret([32]byte{1})
	for endpoints, want := range map[string][]string{
		"seed:1":                    nil,
		"http://seed:1":             {"http://member:1", "http://seed:1"},
		"HTTP://Seed:1/v1, other:1": {"http://seed:1"},
	} {
		synctest.Test(t, func(t *testing.T) {
			wire := &securedWire{shown: map[string]bool{}}
			c := open(t, client.Config{Endpoints: []string{endpoints}, Token: secret, Transport: wire})
			for range 2 { // the second call goes to the discovered member
				require.NoError(t, errorOfCall(c.Cluster(t.Context())))
				synctest.Sleep(time.Second)
			}
			require.NoError(t, c.Close())
			require.True(t, wire.shown["https://member:1"], endpoints)
			maps.DeleteFunc(wire.shown, func(url string, _ bool) bool { return strings.HasPrefix(url, "https://") })
			require.Equal(t, want, slices.Sorted(maps.Keys(wire.shown)), endpoints)
		})
	}
}

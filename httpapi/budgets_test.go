package httpapi

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/listen"
	"trivet/httpapi/internal/media"
	"trivet/internal/access"
	"trivet/internal/testing/pipenet"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// sharedDoor is a secured server in virtual time, with the Authorization headers of two names.
type sharedDoor struct {
	*door
	listener   *pipenet.Listener
	shop, bank string
}

func newSharedDoor(t *testing.T, cfg Config) *sharedDoor {
	d := &sharedDoor{door: &door{t: t, node: newSoloNode(), addr: "localhost"}, listener: pipenet.Listen()}
	rules := []*trivetpb.AccessRule{rule(access.Keys, "", access.Write), rule(access.Locks, "", access.Write)}
	d.shop = d.node.withToken(t, 1, &trivetpb.APIToken{Name: "shop", Rules: rules})
	d.bank = d.node.withToken(t, 2, &trivetpb.APIToken{Name: "bank", Rules: rules, Metrics: true})
	cfg.RequireToken = true
	var err error
	d.srv, err = New(d.node, cfg)
	require.NoError(t, err)
	go d.srv.Serve(d.listener)
	t.Cleanup(func() { d.srv.Close() })
	d.reconnect()
	return d
}

// reconnect leaves the connection open, and uses another for the next requests.
func (d *sharedDoor) reconnect() {
	d.client = http2Client(d.t, 16<<10)
	d.client.Transport.(*http.Transport).DialContext = d.listener.DialContext
}

// stall sends a request and never reads the response. A PUT never sends its body either.
func (d *sharedDoor) stall(method, path, body, authorization string) {
	r, err := http.NewRequestWithContext(d.t.Context(), method, "http://localhost"+path, strings.NewReader(body))
	require.NoError(d.t, err)
	r.Header.Set("Authorization", strings.TrimPrefix(authorization, "Authorization: "))
	if method == "PUT" {
		r.Body, _ = io.Pipe()
		d.t.Cleanup(func() { r.Body.Close() })
	}
	go d.client.Do(r)
	synctest.Wait()
}

func TestOnlyTheTokenNameThatExhaustsABudgetIsRejected(t *testing.T) {
	const size = 100_000
	value := strings.Repeat("v", size)
	responses := Config{MaxResponseBytes: 8 * (size + 1000)}
	for _, c := range []struct {
		resource           string
		cfg                Config
		method, path, body string
	}{
		{"http_requests", Config{MaxRequests: 8}, "PUT", "/v1/kv/k", "v"},
		{"http_request_bytes", Config{MaxHeldBytes: 8 * size, MaxValueBytes: size, MaxDocumentBytes: size}, "PUT", "/v1/kv/k", value},
		{"http_response_bytes", responses, "GET", "/v1/kv/k?values=json", ""},
		{"http_response_bytes", responses, "GET", "/v1/kv?prefix=k", ""},
		{"http_watches", Config{MaxWatchers: 8}, "GET", "/v1/kv/k?wait_revision=2", ""},
		{"http_lock_waits", Config{MaxLockWaits: 8}, "POST", "/v1/locks/l", `{"wait":"1s"}`},
		{"http_connections", Config{MaxConns: 16}, "GET", "/v1/kv/none", ""},
	} {
		t.Run(c.resource, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newSharedDoor(t, c.cfg)
				d.node.put(t, "k", value)
				require.Equal(t, http.StatusOK, d.do("POST", "/v1/locks/l", "", d.shop).status)
				for range max(8, c.cfg.MaxConns) {
					d.stall(c.method, c.path, c.body, d.shop)
					d.reconnect()
				}
				require.Contains(t, d.do(c.method, c.path, c.body, d.shop).body, `(token name \"shop\")","code":"overloaded"`)
				require.Contains(t, d.do("GET", "/metrics", "", d.bank).body, `trivet_heavy_user_ratio{name="shop",resource="`+c.resource+`"}`)
				require.NotContains(t, d.do(c.method, c.path, c.body, d.bank).body, "overloaded")
				d.srv.Close()
				synctest.Wait()
				require.Zero(t, d.srv.responses.Used()+d.srv.held.Used()+d.srv.connections.Used()+d.srv.streams.Used())
			})
		})
	}
}

func TestAResponseThatRunsOutOfMemoryNeverLooksComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharedDoor(t, Config{})
		d.node.put(t, "k1", strings.Repeat("v", 100_000), "k2", strings.Repeat("v", 300_000))
		require.True(t, d.srv.responses.Take("shop", d.srv.responses.Limit()-200_000))
		require.Contains(t, d.do("GET", "/v1/kv?prefix=k", "", d.shop, "Accept: "+media.NDJSON).body, "}\n"+`{"type":"error"`)

		r, _ := http.NewRequest("GET", "http://localhost/v1/kv?prefix=k", nil)
		r.Header.Set("Authorization", strings.TrimPrefix(d.shop, "Authorization: "))
		resp, err := d.client.Do(r)
		require.NoError(t, err)
		_, err = io.Copy(io.Discard, resp.Body)
		require.Error(t, err)

		applied := d.do("PUT", "/v1/kv/k2?prev=true", "", d.shop)
		require.Equal(t, "unknown", applied.requireProblem(t, trivetpb.Code_TIMEOUT).Outcome)
	})
}

func TestReceivingAReadyJobSucceedsAtTheLimitOfWaitingReceives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharedDoor(t, Config{})
		require.True(t, d.srv.receiving.Take("shop", maxQueueWaits))
		receive := func(who string) response { return d.do("POST", "/v1/queues/q/receive", `{"wait":"1s"}`, who) }
		receive(d.shop).requireProblem(t, trivetpb.Code_OVERLOADED)
		require.Equal(t, http.StatusOK, receive(d.bank).status)
		d.do("POST", "/v1/queues/q/jobs", `{"json":1}`, d.shop)
		require.Contains(t, receive(d.shop).body, "receipt")
	})
}

func TestConcurrentUnauthenticatedHTTP2StreamsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharedDoor(t, Config{MaxHeldBytes: 16 << 20})
		for range d.srv.anonymousStreams.Limit() / int64(d.srv.cfg.MaxHeaderBytes) {
			d.stall("GET", "/v1/openapi.json", "", "")
		}
		_, err := d.client.Get("http://localhost/v1/openapi.json")
		require.ErrorContains(t, err, "stream error")
		require.Equal(t, http.StatusCreated, d.do("PUT", "/v1/kv/k", "v", d.bank).status)
	})
}

func TestUnauthenticatedConnectionsBeyondTheirLimitAreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharedDoor(t, Config{MaxConns: 2 * listen.MinAnonymousConns})
		d.stall("GET", "/v1/watch", "", d.bank)
		for range listen.MinAnonymousConns + 10 {
			d.reconnect()
			require.Equal(t, http.StatusOK, d.do("GET", "/livez", "").status)
		}
		synctest.Wait()
		require.EqualValues(t, listen.MinAnonymousConns+1, d.srv.conns.Open())
		require.EqualValues(t, 1, d.srv.watching.Used())
	})
}

type fixedUsage []store.Usage

func (u fixedUsage) HeavyUsers() []store.Usage { return u }

func TestStatusShowsOtherHeavyUsersOnlyWithMetricsPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharedDoor(t, Config{})
		require.NotContains(t, d.do("GET", "/v1/status", "", d.bank).body, "heavy_users")
		d.srv.SetUsageSource(fixedUsage{{Resource: "r", Name: "shop", Held: 5, Limit: 9}, {Resource: "r", Name: "mail", Held: 4, Limit: 9}})
		const own = `"heavy_users":[{"resource":"r","name":"shop","held":5,"limit":9}`
		require.Contains(t, d.do("GET", "/v1/status", "", d.shop).body, own+"]")
		require.Contains(t, d.do("GET", "/v1/status", "", d.bank).body, own+`,{"resource":"r","name":"mail"`)
	})
}

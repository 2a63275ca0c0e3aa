package haproxy

import (
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/poolkeys"
	"trivet/internal/testing/testports"
)

func partitionOf(key string) int { return int(crc32.ChecksumIEEE([]byte(key)) % 256) }

// owning returns the pool key that makes the instance the owner of a routing key's partition.
func (in *backend) owning(key string, token int, state string) Key {
	return Key{fmt.Sprint("partitions/", partitionOf(key)), fmt.Appendf(nil, `{"owner":%q,"token":%d,"state":%q}`, in.name, token, state)}
}

func byHeader(s *Settings) { s.Key = "req.hdr(X-Key)" }

func TestAnOwnershipTokenReachesOnlyThePartitionOwner(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, byHeader)
	b.edit("retries 10", "retries 1")
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	f.tell(exists, x.key("ready"), y.key("ready"), x.owning("a", 7, "owned"))
	x.health.Store(http.StatusInternalServerError)
	f.until(func(r Report) bool { return r.Down["x"] == "health check failed: L7STS 500" })
	require.Equal(t, "x: a body p/67=7", await(t, b.begin("/", "X-Key", "a")))
	require.Equal(t, map[string]int{"yy": 2}, b.countResponders(2))

	x.Close()
	require.Contains(t, await(t, b.begin("/", "X-Key", "a")), "503", "it must not be redispatched")
	f.stop()
	require.Contains(t, f.log.String(), "a ready instance receives no requests")
}

func TestARequestWithAKeyReachesNoInstanceWhileItHasNoOwner(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Settings){
		"plain":    func(*Settings) {},
		"waiting":  func(s *Settings) { s.Wait = true },
		"retrying": func(s *Settings) { s.RetryBroken = true },
	} {
		t.Run(name, func(t *testing.T) {
			b := startBalancer(t, func(s *Settings) { s.Key = "urlp(k)"; change(s) })
			x := startBackend(t, "x")
			f := b.follow()
			f.tell(exists, x.key("ready"), x.owning("a", 7, "owned"))
			require.Contains(t, await(t, b.begin("/?k=a")), "x: a body p/67=7")
			require.Contains(t, await(t, b.begin("/?k=a%zz")), "400 Bad request")

			f.tell(x.gone(), Key{Name: "partitions/67"}) // x has expired, but still serves
			require.Contains(t, await(t, b.begin("/?k=a")), "503 Service Unavailable")
			for _, keyless := range []string{"/", "/?k=", "/?other=%zz"} {
				require.Contains(t, await(t, b.begin(keyless)), "x: a body", keyless)
			}

			f.tell(x.key("ready"), x.owning("a", 8, "owned"))
			require.Contains(t, await(t, b.begin("/?k=a")), "x: a body p/67=8")
		})
	}
}

func TestPercentEncodingDoesNotChangeARoutingKeysPartition(t *testing.T) {
	t.Parallel()
	for expression, spellings := range map[string][][]string{
		"path,field(3,/)": {{"/c/a@b,+c%2Fd/x"}, {"/c/a%40b%2C%2Bc%2fd"}},
		"urlp(k)":         {{"/?k=a%40b,%2Bc/d"}},
		"req.hdr(X-Key)":  {{"/", "X-Key", "a@b,+c/d"}},
	} {
		for _, wait := range []bool{false, true} {
			b := startBalancer(t, func(s *Settings) { s.Key, s.Wait = expression, wait })
			x := startBackend(t, "x")
			b.follow().tell(exists, x.key("ready"), x.owning("a@b,+c/d", 7, "owned"))
			for _, request := range spellings {
				require.Equal(t, fmt.Sprintf("x: a body p/%d=7", partitionOf("a@b,+c/d")), await(t, b.begin(request[0], request[1:]...)), request)
			}
			require.Equal(t, "x: a body", await(t, b.begin("/", "Trivet-Owner", "p/0=1", "Trivet-Route", "0:0")))
		}
	}
}

// A partition is reported as in use until its requests finish, also across a reload, and new requests
// wait for the next owner.
func TestRequestsForAPartitionBeingHandedOverWaitForTheNextOwner(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, func(s *Settings) { s.Key, s.Wait = "req.hdr(X-Key)", true })
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	f.tell(exists, x.key("ready"), y.key("ready"), x.owning("a", 7, "owned"), x.owning("b", 8, "owned"))
	slow := b.begin("/slow", "X-Key", "a")
	await(t, x.began)
	f.tell(x.owning("a", 7, poolkeys.Releasing), x.owning("b", 8, poolkeys.Releasing))
	require.Equal(t, []int{67}, f.last.Moving)
	held := b.begin("/", "X-Key", "a")
	f.again()
	b.replace()
	f.again()
	f.again()
	require.Equal(t, []int{67}, f.last.Moving)
	require.Empty(t, held)
	x.finish <- struct{}{}
	require.Equal(t, "x: a body p/67=7", await(t, slow))
	f.until(func(r Report) bool { return len(r.Moving) == 0 })
	f.tell(y.owning("a", 9, "owned"))
	require.Equal(t, "yy: a body p/67=9", await(t, held))
}

func TestRequestsToADeadOwnerAreRetriedAtTheNextOwner(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, func(s *Settings) { s.Key, s.RetryBroken = "req.hdr(X-Key)", true })
	b.edit("retries 3", "retries 1")
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	f.tell(exists, x.key("ready"), y.key("ready"), x.owning("a", 7, "owned"))
	broken := b.begin("/slow", "X-Key", "a", "Idempotency-Key", "k")
	await(t, x.began)
	x.Config.Close()
	f.say(x.gone(), y.owning("a", 8, "owned"))
	y.finish <- struct{}{}
	require.Equal(t, "yy: a body p/67=8 k", await(t, broken))
}

// A WebSocket reaches the owner with the caller's address, and does not delay a handover.
func TestWebSocketsReachTheOwnerAndDoNotDelayAHandover(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, func(s *Settings) { s.Key, s.Wait = "req.hdr(X-Key)", true })
	front := testports.Address(t)
	b.edit("option forwardfor", "option forwardfor\n    bind "+front)
	x := startBackend(t, "x")
	f := b.follow()
	f.tell(exists, x.key("ready"), x.owning("a", 7, "owned"))

	r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+front, nil)
	require.NoError(t, err)
	r.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"echo"}, "X-Key": {"a"}}
	resp, err := new(http.Transport).RoundTrip(r)
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, "[127.0.0.1]", resp.Header.Get("Caller"))
	f.tell(x.owning("a", 7, poolkeys.Releasing))
	require.Empty(t, f.last.Moving)
	echo := []byte("ping")
	_, err = resp.Body.(io.Writer).Write(echo)
	require.NoError(t, err)
	_, err = io.ReadFull(resp.Body, echo)
	require.NoError(t, err)
}

func TestAHandoverWaitsForOrdinaryRequestsButNotForEventStreams(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, func(s *Settings) { s.Key, s.Wait = "req.hdr(X-Key)", true })
	x := startBackend(t, "x")
	f := b.follow()
	f.tell(exists, x.key("ready"))
	for _, c := range []struct {
		method string
		header http.Header
		waits  bool
	}{
		{"GET", http.Header{"Accept": {"text/event-stream"}}, false},
		{"GET", http.Header{"Accept": {"application/json, text/event-stream"}}, true},
		{"POST", http.Header{"Accept": {"text/event-stream"}}, true},
		{"POST", http.Header{"Connection": {"Upgrade"}, "Upgrade": {"h2c"}}, true},
		{"GET", http.Header{"Connection": {"Upgrade"}, "Upgrade": {"TLS/1.2"}}, true},
	} {
		f.tell(x.owning("a", 7, "owned"))
		r, err := http.NewRequestWithContext(t.Context(), c.method, "http://balancer/slow", nil)
		require.NoError(t, err)
		r.Header = c.header
		r.Header.Set("X-Key", "a")
		done := make(chan error, 1)
		go func() {
			resp, err := b.http.Do(r)
			if err == nil {
				resp.Body.Close()
			}
			done <- err
		}()
		await(t, x.began)
		f.tell(x.owning("a", 7, poolkeys.Releasing))
		require.Equal(t, c.waits, len(f.last.Moving) > 0, c)
		x.finish <- struct{}{}
		require.NoError(t, await(t, done))
	}
}

func TestAConfigurationWhoseSlotsHaveNoHostNameIsRefused(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, byHeader)
	b.edit(slotsLine("s", "4"), "server-template s 4 127.0.0.1:1 disabled")
	b.reload()
	err := New(Config{Socket: b.settings.Socket, Backends: b.settings.Backends, MapDir: b.settings.MapDir, Log: slog.New(slog.DiscardHandler)}).Open(t.Context())
	require.ErrorIs(t, err, ErrNoSlots)
	require.ErrorContains(t, err, "print it again with --print-config")
}

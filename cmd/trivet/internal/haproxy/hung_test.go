package haproxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/poolkeys"
)

func retryingByHeader(s *Settings) {
	s.Key, s.RetryBroken, s.HealthTimeout = "req.hdr(X-Key)", true, 500*time.Millisecond
}

// HAProxy may mark a hung owner as down before or after its partition has moved, and may be reloaded meanwhile.
func TestRequestsToAHungOwnerAreRetriedAtTheNextOwner(t *testing.T) {
	t.Parallel()
	for name, fall := range map[string]string{"down first": "fall 2", "moved first": "fall 1000", "reloaded": "fall 1000"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startBalancer(t, retryingByHeader)
			b.edit("fall 2", fall)
			b.edit("timeout server 30s", "timeout server 1h") // the request must not depend on this timeout
			x, y := startBackend(t, "x"), startBackend(t, "yy")
			f := b.follow()
			f.tell(exists, x.key("ready"), y.key("ready"), x.owning("a", 7, "owned"))
			x.hung.Store(true)
			stuck := b.begin("/", "X-Key", "a", "Idempotency-Key", "k")
			await(t, x.began)
			switch name {
			case "down first":
				f.until(func(r Report) bool { return r.Down["x"] != "" })
			case "reloaded":
				f.again()
				b.replace()
			}
			f.say(x.gone(), y.owning("a", 8, "owned"))
			require.Equal(t, "yy: a body p/67=8 k", await(t, stuck))
		})
	}
}

// If the successor takes longer than HAProxy waits for a response, the request still waits for it.
func TestARequestThatTimesOutAtAReplacedOwnerIsRetried(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, retryingByHeader)
	b.edit("timeout server 30s", "timeout server 2s")
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	f.tell(exists, x.key("ready"), y.key("ready"), x.owning("a", 7, "owned"))
	require.Contains(t, await(t, b.begin("/slow", "X-Key", "a")), "504", "a slow owner gets a request only once")
	await(t, x.began)
	require.Empty(t, x.began)

	b.edit("timeout server 2s", "timeout server 5s")
	f.again()
	stuck := b.begin("/slow", "X-Key", "a", "Idempotency-Key", "k")
	await(t, x.began)
	f.say(y.owning("a", 8, "owned"))
	y.finish <- struct{}{}
	require.Equal(t, "yy: a body p/67=8 k", await(t, stuck))
}

// An owner that resumes just after it was replaced responds before HAProxy has noticed its hang.
func TestARequestThatAReplacedOwnerRefusesIsRetried(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, retryingByHeader)
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	f.tell(exists, x.key("ready"), y.key("ready"), x.owning("a", 7, "owned"))
	x.fenced.Store(true)
	x.finish <- struct{}{}
	require.Contains(t, await(t, b.begin("/slow", "X-Key", "a")), "503", "the current owner's response is final")
	await(t, x.began)
	require.Empty(t, x.began)

	refused := b.begin("/slow", "X-Key", "a", "Idempotency-Key", "k")
	await(t, x.began)
	f.tell(y.owning("a", 8, "owned"))
	x.finish <- struct{}{}
	y.finish <- struct{}{}
	require.Equal(t, "yy: a body p/67=8 k", await(t, refused))
}

// A process that is being killed resets its connections one after the other, so immediate retries would all fail.
func TestTheRetriesOfAnAbortedRequestAreSpacedOut(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, retryingByHeader)
	b.edit("timeout tarpit 50ms", "timeout tarpit 500ms") // leaves the follower time on a busy machine
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	f.tell(exists, x.key("ready"), y.key("ready"), x.owning("a", 7, "owned"))
	x.dying.Store(true)
	broken := b.begin("/", "X-Key", "a", "Idempotency-Key", "k")
	require.Eventually(t, func() bool { return x.aborted.Load() > 0 }, timeout, time.Millisecond)
	f.again()
	f.say(x.gone(), y.owning("a", 8, "owned"))
	require.Equal(t, "yy: a body p/67=8 k", await(t, broken))
}

// While the follower is stopped, nothing tells HAProxy to hold the requests for a dead owner.
func TestRefusedConnectionsDoNotUseUpARequestsAttempts(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, retryingByHeader)
	b.edit("retries 3", "retries 1")
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	f.tell(exists, x.key("ready"), y.key("ready"), x.owning("a", 7, "owned"))
	f.stop()
	x.Close()
	waiting := b.begin("/", "X-Key", "a", "Idempotency-Key", "k")
	require.Eventually(t, func() bool {
		_, replies, err := socket{b.settings.Socket}.run(t.Context(), "show table back:route data.gpc0 ge 5")
		return len(waiting) > 0 || err == nil && strings.Contains(replies[0].text, "key=")
	}, timeout, 10*time.Millisecond)
	b.follow().say(exists, y.key("ready"), y.owning("a", 8, "owned"))
	require.Equal(t, "yy: a body p/67=8 k", await(t, waiting))
}

// A handler that panics closes its connection, too. Its request must not be repeated for as long as it may wait.
func TestARequestThatAHealthyOwnerAbortsIsRetriedOnlyAFewTimes(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, retryingByHeader)
	x := startBackend(t, "x")
	b.follow().tell(exists, x.key("ready"), x.owning("a", 7, "owned"))
	// Leave idle connections between the two passes. On those, HAProxy reports an abort by closing them too.
	var slow []<-chan string
	for range 12 {
		slow = append(slow, b.begin("/slow", "X-Key", "a"))
		await(t, x.began)
	}
	for range slow {
		x.finish <- struct{}{}
	}
	for _, response := range slow {
		await(t, response)
	}
	status, _ := b.get("/", "X-Key", "a")
	require.Equal(t, "x", status)
	status, _ = b.get("/abort", "X-Key", "a")
	require.Contains(t, status, "502")
	require.EqualValues(t, 4, x.aborted.Load())
}

// A chunked request that is not JSON cannot wait for the next owner, but HAProxy can resend a small one to the same owner.
func TestAnAbortedRequestThatCannotWaitIsRetriedAtItsOwner(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, retryingByHeader)
	x := startBackend(t, "x")
	b.follow().tell(exists, x.key("ready"), x.owning("a", 7, "owned"))
	conn, err := net.Dial("unix", b.dir+"/front.sock")
	require.NoError(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, "POST /abort HTTP/1.1\r\nHost: b\r\nX-Key: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n")
	require.NoError(t, err)
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(t, err)
	require.Equal(t, http.StatusBadGateway, resp.StatusCode)
	require.EqualValues(t, 4, x.aborted.Load())
}

func TestTheConfigurationOfRelease07StillRetriesAtTheNextOwner(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, retryingByHeader)
	old, err := os.ReadFile("testdata/e4c9feaf.cfg")
	require.NoError(t, err)
	config := strings.NewReplacer("DIR", b.dir, "retries 3", "retries 1").Replace(string(old))
	require.NoError(t, os.WriteFile(b.dir+"/cfg", []byte(config), 0o600))
	b.reload()
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	f.tell(exists, x.key("ready"), y.key("ready"), x.owning("a", 7, "owned"))
	broken := b.begin("/slow", "X-Key", "a", "Idempotency-Key", "k")
	await(t, x.began)
	f.tell(x.owning("a", 7, poolkeys.Releasing))
	require.Equal(t, []int{67}, f.last.Moving)
	x.Config.Close()
	f.say(x.gone(), y.owning("a", 8, "owned"))
	y.finish <- struct{}{}
	require.Equal(t, "yy: a body p/67=8 k", await(t, broken))
}

// A request may block its whole process. If its deadline passes at its second owner, it must not reach a third.
func TestARequestThatBlocksItsOwnersReachesOnlyTwo(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, retryingByHeader)
	b.edit("%[date,add(txn.wait)]", "%[date(4)]")
	x, y, z := startBackend(t, "x"), startBackend(t, "yy"), startBackend(t, "zzz")
	f := b.follow()
	f.tell(exists, x.key("ready"), y.key("ready"), z.key("ready"), x.owning("a", 7, "owned"))
	blocking := b.begin("/slow", "X-Key", "a")
	await(t, x.began)
	deadline := time.After(4 * time.Second) // HAProxy has no virtual time
	x.fenced.Store(true)
	f.tell(y.owning("a", 8, "owned"))
	x.finish <- struct{}{}
	await(t, y.began)
	<-deadline
	y.hung.Store(true)
	z.finish <- struct{}{}
	f.say(y.gone(), z.owning("a", 9, "owned"))
	require.Contains(t, await(t, blocking), "502")
	require.Empty(t, z.began)
	name, _ := b.get("/", "X-Key", "a")
	require.Equal(t, "zzz", name)
}

package haproxy

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/testports"
)

// timeout bounds every wait. Only a failing test reaches it.
const timeout = 30 * time.Second

// balancer is a real HAProxy, with the configuration that this package writes. It listens on a Unix
// socket, so no port has to be free.
type balancer struct {
	t        *testing.T
	dir      string
	settings Settings
	process  *exec.Cmd
	exited   chan struct{}
	http     *http.Client
}

func startBalancer(t *testing.T, change func(*Settings)) *balancer {
	program, err := exec.LookPath("haproxy")
	if err != nil {
		t.Skip("HAProxy is not installed (apt-get install haproxy)")
	}
	dir, err := os.MkdirTemp("", "haproxy") // t.TempDir is too long for a socket's path
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	b := &balancer{t: t, dir: dir, settings: Settings{
		Socket: filepath.Join(dir, "admin.sock"), StateFile: filepath.Join(dir, "state"), MapDir: dir,
		Backends: []Backend{{Pool: "p", Name: "back", Prefix: "s"}},
		Slots:    4, Bind: "127.0.0.1:1", Health: "/healthz", HealthTimeout: 5 * time.Second,
	}}
	if change != nil {
		change(&b.settings)
	}
	b.http = &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, "front.sock"))
	}}}
	b.configure()
	b.start(program)
	t.Cleanup(func() {
		b.http.CloseIdleConnections()
		b.stop()
	})
	return b
}

func (b *balancer) configure() {
	var text strings.Builder
	require.NoError(b.t, b.settings.Write(&text))
	config := strings.Replace(text.String(), "bind "+b.settings.Bind, "bind "+filepath.Join(b.dir, "front.sock"), 1)
	require.NoError(b.t, os.WriteFile(filepath.Join(b.dir, "cfg"), []byte(config), 0o600))
	for _, p := range b.settings.Backends { // create the maps, as Follower.Open does
		f, err := os.OpenFile(filepath.Join(b.dir, p.Pool+".map"), os.O_CREATE, 0o600)
		require.NoError(b.t, err)
		f.Close()
	}
}

// start starts HAProxy, and returns once it responds.
func (b *balancer) start(program string, args ...string) {
	log, err := os.Create(filepath.Join(b.dir, "log"))
	require.NoError(b.t, err)
	defer log.Close()
	cmd := exec.Command(program, append([]string{"-db", "-f", filepath.Join(b.dir, "cfg")}, args...)...)
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(b.t, cmd.Start())
	exited := make(chan struct{})
	go func() {
		cmd.Wait()
		close(exited)
	}()
	b.process, b.exited = cmd, exited
	for end := time.Now().Add(timeout); ; time.Sleep(time.Millisecond) {
		from, _, err := socket{b.settings.Socket}.run(b.t.Context())
		if err == nil && from.pid == cmd.Process.Pid {
			return
		}
		select {
		case <-exited:
			err = fmt.Errorf("it has ended")
		default:
			if time.Now().Before(end) {
				continue
			}
		}
		said, _ := os.ReadFile(log.Name())
		b.t.Fatalf("HAProxy did not start: %v\n%s", err, said)
	}
}

// replace starts another HAProxy, which takes over. The channel is closed when the old one exits.
func (b *balancer) replace() <-chan struct{} {
	old, exited := b.process.Process, b.exited
	b.t.Cleanup(func() { old.Kill() })
	b.start(b.process.Path, "-x", b.settings.Socket, "-sf", fmt.Sprint(old.Pid))
	b.http.CloseIdleConnections() // the old process would wait for them
	return exited
}

func (b *balancer) reload() { await(b.t, b.replace()) }

// edit changes the configuration and reloads.
func (b *balancer) edit(old, new string) {
	path := filepath.Join(b.dir, "cfg")
	config, err := os.ReadFile(path)
	require.NoError(b.t, err)
	require.Contains(b.t, string(config), old)
	require.NoError(b.t, os.WriteFile(path, []byte(strings.Replace(string(config), old, new, 1)), 0o600))
	b.reload()
}

func (b *balancer) stop() {
	b.process.Process.Signal(syscall.SIGKILL)
	await(b.t, b.exited)
}

func await[T any](t *testing.T, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(timeout):
		t.Fatal("it did not happen")
		panic("unreachable")
	}
}

// get sends a request, and returns the responding instance's name, or the error status, and the response body.
func (b *balancer) get(path string, header ...string) (instance, said string) {
	b.t.Helper()
	req, err := http.NewRequest(http.MethodPost, "http://balancer"+path, strings.NewReader("a body"))
	require.NoError(b.t, err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	client := b.http
	if req.Header.Get("Connection") == "close" {
		// On a reused connection, HAProxy reports a closed server connection by closing too, without a 503.
		client = &http.Client{Transport: b.http.Transport.(*http.Transport).Clone()}
	}
	resp, err := client.Do(req)
	require.NoError(b.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(b.t, err)
	if resp.StatusCode != 200 {
		return resp.Status, string(body)
	}
	return resp.Header.Get("Instance"), string(body)
}

// begin sends a request in the background, on its own connection. The result is "INSTANCE: RESPONSE".
func (b *balancer) begin(path string, header ...string) <-chan string {
	result := make(chan string, 1)
	go func() {
		name, said := b.get(path, append(header, "Connection", "close")...)
		result <- strings.TrimSpace(name + ": " + said)
	}()
	return result
}

// countResponders sends the given number of requests, and counts them by responding instance.
func (b *balancer) countResponders(requests int) map[string]int {
	b.t.Helper()
	by := map[string]int{}
	for range requests {
		name, _ := b.get("/")
		by[name]++
	}
	return by
}

// backend is an instance of a service.
type backend struct {
	name string
	*httptest.Server
	// A request to /slow signals began, and then waits for finish. One to /stream signals began before it reads its body.
	began, finish chan struct{}
	// health is the status of /healthz, or 0 for 200.
	health atomic.Int32
	// While hung is set, no request gets a response, not even a health check.
	hung atomic.Bool
	// While fenced is set, requests get 503, as from a former owner.
	fenced atomic.Bool
	// aborted counts the requests whose connections the instance has closed without a response: those to /abort,
	// and all while dying is set.
	aborted atomic.Int32
	dying   atomic.Bool
}

var lastHost atomic.Uint32

// listenAtOwnHost listens at a loopback address other than 127.0.0.1, if the system has any.
func listenAtOwnHost(t *testing.T) net.Listener {
	port := testports.Block(t)
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.%d:%d", 2+lastHost.Add(1)%250, port))
	if err != nil {
		l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	}
	require.NoError(t, err)
	return l
}

func startBackend(t *testing.T, name string) *backend {
	in := &backend{name: name, began: make(chan struct{}, 16), finish: make(chan struct{}, 16)}
	in.Server = &httptest.Server{Listener: listenAtOwnHost(t), Config: new(http.Server)}
	in.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if in.hung.Load() {
			io.Copy(io.Discard, r.Body)
			if r.URL.Path != "/healthz" {
				select {
				case in.began <- struct{}{}:
				default:
				}
			}
			<-r.Context().Done()
			return
		}
		if r.URL.Path == "/abort" || in.dying.Load() && r.URL.Path != "/healthz" {
			in.aborted.Add(1)
			panic(http.ErrAbortHandler)
		}
		if status := in.health.Load(); status != 0 && r.URL.Path == "/healthz" {
			w.WriteHeader(int(status))
		}
		if r.Header.Get("Upgrade") == "echo" {
			conn, _, _ := http.NewResponseController(w).Hijack()
			defer conn.Close()
			fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\nCaller: %v\r\n\r\n", r.Header["X-Forwarded-For"])
			io.Copy(conn, conn)
			return
		}
		if r.URL.Path == "/stream" {
			in.began <- struct{}{}
		}
		body, _ := io.ReadAll(r.Body)
		if r.URL.Path == "/slow" {
			in.began <- struct{}{}
			select {
			case <-in.finish:
			case <-r.Context().Done():
			}
		}
		w.Header().Set("Instance", name)
		if in.fenced.Load() && r.URL.Path != "/healthz" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprintf(w, "%s %s %s", body, r.Header.Get("Trivet-Owner"), r.Header.Get("Idempotency-Key"))
	})
	in.Start()
	t.Cleanup(func() {
		in.CloseClientConnections()
		in.Close()
	})
	return in
}

func (in *backend) address() string { return in.Listener.Addr().String() }

// key returns the instance's pool key with the given state.
func (in *backend) key(state string) Key {
	return Key{"instances/" + in.name, fmt.Appendf(nil, `{"address":%q,"weight":1,"zone":"","state":%q,"token":%d,"lease":1}`, in.address(), state, len(in.name))}
}

func (in *backend) gone() Key { return Key{Name: "instances/" + in.name} }

var exists = Key{"settings", []byte(`{"partitions":256,"ttl_ms":60000}`)}

// following is a running Follower.
type following struct {
	t        *testing.T
	changes  chan Change
	reports  chan Report
	last     Report // the last report that until received
	revision uint64
	log      *strings.Builder
	stop     func()
}

func (b *balancer) follow() *following {
	f := &following{t: b.t, changes: make(chan Change), reports: make(chan Report, 1024), log: new(strings.Builder)}
	follower := New(Config{
		Socket: b.settings.Socket, Backends: b.settings.Backends, StateFile: b.settings.StateFile, MapDir: b.settings.MapDir,
		Report: func(_ string, r Report) {
			select {
			case f.reports <- r:
			default: // drop the report if the test is not reading
			}
		},
		Log: slog.New(slog.NewTextHandler(f.log, nil)),
	})
	require.NoError(b.t, follower.Open(b.t.Context()))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		follower.Run(ctx, f.changes)
	}()
	f.stop = func() {
		cancel()
		await(b.t, done)
	}
	b.t.Cleanup(f.stop)
	return f
}

// tell sends a change, and waits until HAProxy has applied it.
func (f *following) tell(keys ...Key) {
	f.t.Helper()
	f.say(keys...)
	f.await()
}

// say sends a change without waiting.
func (f *following) say(keys ...Key) {
	f.t.Helper()
	f.revision++
	select {
	case f.changes <- Change{Pool: "p", Revision: f.revision, Reset: f.revision == 1, Keys: keys}:
	case <-time.After(timeout):
		f.t.Fatal("it does not take changes")
	}
}

// await waits until the latest change has settled in HAProxy.
func (f *following) await() {
	f.t.Helper()
	f.until(func(r Report) bool { return r.Settled == f.revision })
}

// until waits for a report that meets the condition.
func (f *following) until(ok func(Report) bool) {
	f.t.Helper()
	for end := time.Now().Add(timeout); ; {
		if f.last = await(f.t, f.reports); ok(f.last) {
			return
		}
		require.True(f.t, time.Now().Before(end), "the last report is %+v", f.last)
	}
}

// again discards the pending reports, and waits for a new one.
func (f *following) again() {
	f.t.Helper()
	for {
		select {
		case <-f.reports:
			continue
		default:
		}
		break
	}
	f.await()
}

// An instance may be stopped once its drain has settled. Its requests must be complete by then, because the
// service may not shut down gracefully.
func TestADrainWaitsForRequestsInFlight(t *testing.T) {
	b := startBalancer(t, nil)
	one, two := startBackend(t, "one"), startBackend(t, "other")
	f := b.follow()
	f.tell(exists, one.key("ready"))
	responded := make(chan string, 1)
	go func() {
		name, _ := b.get("/slow")
		responded <- name
	}()
	await(t, one.began)
	f.tell(two.key("ready"))
	f.say(one.key("drained"))
	require.Eventually(t, func() bool { return b.countResponders(4)["other"] == 4 }, timeout, time.Millisecond)
	for range 3 { // the Follower keeps reporting, but the drain does not settle
		require.Less(t, await(t, f.reports).Settled, f.revision)
	}
	one.finish <- struct{}{}
	require.Equal(t, "one", await(t, responded))
	f.await()
}

package haproxy

// These tests run deploy/haproxy/trivet.cfg, which balances the members of a cluster, in front of stub members.

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/csv"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

// crowd exceeds the number of requests that trivet.cfg lets through to three members at once.
const crowd = 250

// streamedWatch is the target of a watch that the members keep open.
const streamedWatch = "/v1/watch?key=streamed"

// memberProxy is HAProxy with trivet.cfg, and the handler of its members.
type memberProxy struct {
	t *testing.T
	proxyOptions
	dir, address string
	tls          *tls.Config
	// arrived counts the requests for keys that have reached a member.
	arrived atomic.Int32
	// release lets the requests for the keys "held" and "streamed" finish.
	release chan struct{}
	// watches receives the member's side of each streamedWatch, after its header is sent.
	watches chan http.ResponseWriter
	// beforeHandshake, if set, runs when HAProxy opens a connection to a member for a request.
	beforeHandshake atomic.Pointer[func()]
}

type proxyOptions struct {
	noQuorum    bool
	deadMembers int
	// burst is TRIVET_BURST, or 0 for its default.
	burst int
	// plain removes TLS between the callers and HAProxy.
	plain bool
	// keepRetries keeps the published retries and connect timeouts.
	keepRetries bool
	// edits are pairs of old and new text, which are replaced in the configuration last.
	edits []string
}

func (p *memberProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.RequestURI() == streamedWatch {
		w.(http.Flusher).Flush()
		p.watches <- w
		<-r.Context().Done()
		return
	}
	key, isKey := strings.CutPrefix(r.URL.Path, "/v1/kv/")
	if !isKey {
		if r.URL.Path == "/readyz" && p.noQuorum {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return
	}
	p.arrived.Add(1)
	io.Copy(io.Discard, r.Body)
	if key == "streamed" {
		w.(http.Flusher).Flush()
	}
	if key == "held" || key == "streamed" {
		select {
		case <-p.release:
		case <-r.Context().Done():
		}
	}
}

func startMemberProxy(t *testing.T, options proxyOptions) *memberProxy {
	longtest.Skip(t)
	program, err := exec.LookPath("haproxy")
	if err != nil {
		t.Skip("HAProxy is not installed (apt-get install haproxy)")
	}
	dir, err := os.MkdirTemp("", "haproxy") // t.TempDir is too long for a socket's path
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	p := &memberProxy{t: t, proxyOptions: options, dir: dir, release: make(chan struct{}), watches: make(chan http.ResponseWriter, crowd)}

	published, err := os.ReadFile("../../../../deploy/haproxy/trivet.cfg")
	require.NoError(t, err)
	config := fmt.Sprintf("global\n stats socket %s/stats level admin\n maxconn 1000\n max-spread-checks 1ms\n%s", dir, published)
	config = strings.NewReplacer("/etc/haproxy", dir, "bind :7070", "bind fd@3").Replace(config)
	// No timer may fire on a slow machine, and no retry may hide the choice of a dead member.
	config = regexp.MustCompile(`(timeout (check|queue)| inter|wait-for-body time) \d+m?s`).ReplaceAllString(config, "$1 5m")
	if !options.keepRetries {
		config = regexp.MustCompile(`timeout connect \d+m?s`).ReplaceAllString(config, "timeout connect 5m")
		config = regexp.MustCompile(`retries \d+`).ReplaceAllString(config, "retries 0")
	}
	if options.plain {
		config = regexp.MustCompile(` ssl crt .*`).ReplaceAllString(config, "")
	}
	config = strings.NewReplacer(options.edits...).Replace(config)
	for i := range 3 {
		address := "127.0.0.1:1"
		if i >= options.deadMembers {
			address = p.startMember()
		}
		config = strings.ReplaceAll(config, fmt.Sprintf("10.0.0.%d:7071", i+1), address)
	}
	p.write("cfg", []byte(config))

	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer listener.Close()
	file, err := listener.File()
	require.NoError(t, err)
	defer file.Close()
	p.address = listener.Addr().String()
	cmd := exec.CommandContext(t.Context(), program, "-db", "-f", filepath.Join(dir, "cfg"))
	cmd.ExtraFiles, cmd.Stderr = []*os.File{file}, t.Output()
	if options.burst != 0 {
		cmd.Env = append(os.Environ(), fmt.Sprint("TRIVET_BURST=", options.burst))
	}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() }) // the canceled context has killed HAProxy

	p.until("every check has a result", func() bool {
		states := p.stats("", "check_status")
		return len(states) > 0 && !slices.ContainsFunc(states, func(s string) bool { return strings.HasSuffix(s, "INI") })
	})
	return p
}

// startMember returns a member's address. HAProxy uses the members' certificate as its own.
func (p *memberProxy) startMember() string {
	member := httptest.NewUnstartedServer(p)
	member.Config.ErrorLog = log.New(io.Discard, "", 0)
	member.TLS = &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if hook := p.beforeHandshake.Load(); hook != nil && !slices.Contains(hello.SupportedProtos, "trivet-health") {
			(*hook)()
		}
		return nil, nil
	}}
	member.StartTLS()
	p.t.Cleanup(member.Close)
	key, err := x509.MarshalPKCS8PrivateKey(member.TLS.Certificates[0].PrivateKey)
	require.NoError(p.t, err)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: member.Certificate().Raw})
	p.write("trivet-ca.crt", certificate)
	p.write("trivet.pem", append(certificate, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...))
	p.tls = &tls.Config{RootCAs: x509.NewCertPool()}
	p.tls.RootCAs.AddCert(member.Certificate())
	return member.Listener.Addr().String()
}

func (p *memberProxy) write(name string, content []byte) {
	require.NoError(p.t, os.WriteFile(filepath.Join(p.dir, name), content, 0o600))
}

func (p *memberProxy) until(what string, condition func() bool) {
	p.t.Helper()
	require.Eventually(p.t, condition, timeout, 5*time.Millisecond, "expected that %s", what)
}

// stats returns a column of HAProxy's statistics, from the rows that begin with the prefix. It is empty until HAProxy runs.
func (p *memberProxy) stats(prefix, column string) (cells []string) {
	conn, err := net.Dial("unix", filepath.Join(p.dir, "stats"))
	if err != nil {
		return nil
	}
	defer conn.Close()
	fmt.Fprintln(conn, "show stat")
	rows, _ := csv.NewReader(conn).ReadAll()
	for i, row := range rows {
		if i > 0 && strings.HasPrefix(row[0]+"/"+row[1], prefix) {
			cells = append(cells, row[slices.Index(rows[0], column)])
		}
	}
	return cells
}

// counter returns a number from one row of HAProxy's statistics.
func (p *memberProxy) counter(row, column string) int {
	n, _ := strconv.Atoi(strings.Join(p.stats(row, column), ""))
	return n
}

func (p *memberProxy) queued() int { return p.counter("trivet-data/BACKEND", "qcur") }

// singleThread is an edit that makes HAProxy handle its timers and sockets in order.
var singleThread = []string{" maxconn 1000\n", " maxconn 1000\n nbthread 1\n"}

// send sends the beginning of a request on a new connection. rest follows the Host header.
func (p *memberProxy) send(methodAndTarget, rest string) *tls.Conn {
	p.t.Helper()
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: timeout}, "tcp", p.address, p.tls)
	require.NoError(p.t, err)
	p.t.Cleanup(func() { conn.Close() })
	_, err = fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: trivet\r\n%s", methodAndTarget, rest)
	require.NoError(p.t, err)
	return conn
}

func (p *memberProxy) status(conn net.Conn) int {
	p.t.Helper()
	require.NoError(p.t, conn.SetReadDeadline(time.Now().Add(timeout)))
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(p.t, err)
	return resp.StatusCode
}

func (p *memberProxy) get(target string) int {
	p.t.Helper()
	return p.status(p.send("GET "+target, "\r\n"))
}

const smallBody = "Content-Length: 1\r\n\r\nx"

// holdWrites sends writes that the members do not finish, until some wait in the queue.
func (p *memberProxy) holdWrites() (writers []*tls.Conn) {
	p.t.Helper()
	for range crowd {
		writers = append(writers, p.send("PUT /v1/kv/held", smallBody))
	}
	p.until("each write is at a member or queued", func() bool { return int(p.arrived.Load())+p.queued() == crowd })
	require.Positive(p.t, p.queued())
	return writers
}

func TestAQueuedWriteIsDroppedWhenItsClientDisconnects(t *testing.T) {
	// With one member, no write is queued while another member has room.
	p := startMemberProxy(t, proxyOptions{deadMembers: 2})
	writers := p.holdWrites()
	queued := p.queued()
	for _, leave := range []func(*tls.Conn) error{
		(*tls.Conn).Close,
		func(c *tls.Conn) error { return c.NetConn().Close() }, // a killed process sends no TLS alert
	} {
		caller := p.send("PUT /v1/kv/abandoned", smallBody)
		p.until("the write is queued", func() bool { return p.queued() == queued+1 })
		require.NoError(t, leave(caller))
		p.until("the write is dropped", func() bool { return p.queued() == queued })
	}
	close(p.release)
	for _, writer := range writers {
		require.Equal(t, 200, p.status(writer))
	}
	require.EqualValues(t, crowd, p.arrived.Load())
}

func TestStalledUploadsDoNotBlockOtherRequests(t *testing.T) {
	part := strings.Repeat("x", 20000)
	for name, upload := range map[string]struct {
		beginning string
		forwarded int32
	}{
		"small":   {"Content-Length: 2\r\n\r\nx", 0},
		"large":   {"Content-Length: 200000\r\n\r\n" + part, crowd},
		"chunked": {fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n", len(part), part), crowd},
	} {
		t.Run(name, func(t *testing.T) {
			p := startMemberProxy(t, proxyOptions{})
			for range crowd {
				p.send("PUT /v1/kv/upload", upload.beginning)
			}
			p.until("only large uploads reach the members, and all of them", func() bool { return p.arrived.Load() == upload.forwarded })
			require.Equal(t, 200, p.get("/v1/kv/other"))
		})
	}
}

func TestUnfinishedDownloadsDoNotBlockWrites(t *testing.T) {
	p := startMemberProxy(t, proxyOptions{})
	var readers []*tls.Conn
	for range crowd {
		reader := p.send("GET /v1/kv/streamed", "\r\n")
		require.Equal(t, 200, p.status(reader))
		readers = append(readers, reader)
	}
	require.Equal(t, 200, p.status(p.send("PUT /v1/kv/other", smallBody)))

	// The queue protects the members again once the readers have left.
	for _, reader := range readers {
		reader.Close()
	}
	p.until("the downloads have ended", func() bool { return slices.Equal(p.stats("trivet-data/BACKEND", "scur"), []string{"0"}) })
	p.arrived.Store(0)
	p.holdWrites()
}

func TestQueuedWritesBlockNeitherStaleReadsNorWatches(t *testing.T) {
	for _, dead := range []int{0, 2} {
		t.Run(fmt.Sprint(dead, " dead members"), func(t *testing.T) {
			p := startMemberProxy(t, proxyOptions{noQuorum: true, deadMembers: dead})
			p.holdWrites()
			for range 10 {
				for _, target := range []string{
					"/v1/kv/k?consistency=stale", "/v1/kv?prefix=k&consistency=stale", "/v1/kv/k?consistency=session&min_revision=1",
					"/v1/kv/k?max_staleness=1m", "/v1/kv/k?wait_revision=1", "/v1/kv/k?wait%5Frevision=1", "/v1/kv/k?min_revision=9", "/v1/watch?key=k",
				} {
					require.Equal(t, 200, p.get(target), target)
				}
			}
		})
	}
}

func TestLinearizableReadsGet429WhileTheProxyQueueIsFull(t *testing.T) {
	p := startMemberProxy(t, proxyOptions{deadMembers: 2, burst: 10})
	for sent := 1; p.queued() < 10; sent++ {
		p.send("PUT /v1/kv/held", smallBody)
		p.until("the write is at a member or queued", func() bool { return int(p.arrived.Load())+p.queued() == sent })
	}
	require.Equal(t, 429, p.get("/v1/kv/k"))
	require.Equal(t, 200, p.get("/v1/kv/k?consistency=stale"))
	close(p.release)
	p.until("the queue is empty", func() bool { return p.queued() == 0 })
	require.Equal(t, 200, p.get("/v1/kv/k"))
}

func TestConnectionsThatSendNothingBlockNoRequest(t *testing.T) {
	p := startMemberProxy(t, proxyOptions{burst: 10})
	for range 100 {
		if conn, err := net.Dial("tcp", p.address); err == nil { // HAProxy resets those beyond its limit
			defer conn.Close()
		}
	}
	// HAProxy accepts connections in order, and forgets unfinished handshakes when its clock shows the next second.
	p.until("HAProxy has seen them all", func() bool { return slices.Equal(p.stats("trivet/FRONTEND", "conn_tot"), []string{"100"}) })
	time.Sleep(time.Second)
	for range 100 {
		require.Equal(t, 200, p.get("/v1/kv/k"))
	}
}

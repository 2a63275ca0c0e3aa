//go:build unix

package httpapi

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/media"
	"trivet/internal/certs"
)

// behindHAProxy serves a node with TLS, behind the published configuration. It returns the proxy's address.
func behindHAProxy(t *testing.T, node *soloNode) (string, *tls.Config) {
	program, err := exec.LookPath("haproxy")
	if err != nil {
		t.Skip("HAProxy is not installed (apt-get install haproxy)")
	}
	dir := t.TempDir() + "/certs"
	require.NoError(t, certs.Init(dir, []certs.Host{{ID: "n1", Names: []string{"127.0.0.1"}}}, time.Now()))
	dir += "/n1/"
	member, err := certs.Open(dir, "n1")
	require.NoError(t, err)
	api, err := member.API(nil)
	require.NoError(t, err)
	d := openDoor(t, node, Config{TLS: &tls.Config{GetCertificate: api.GetCertificate}})

	published, err := os.ReadFile("../deploy/haproxy/trivet.cfg")
	require.NoError(t, err)
	config := "global\n    maxconn 100\n" + string(published)
	for pattern, value := range map[string]string{
		`(?m)^( *server \S+) \S+`: d.addr, `(?m)^( *bind) \S+`: "fd@3", `( crt) \S+`: dir + "api.crt", `(ca-file) \S+`: dir + certs.CAFile,
		`(timeout connect) \S+`: "1m", // for a busy machine
	} {
		config = regexp.MustCompile(pattern).ReplaceAllString(config, "$1 "+value)
	}
	require.NoError(t, os.WriteFile(dir+"haproxy.cfg", []byte(config), 0o600))
	require.NoError(t, os.Link(dir+"api.key", dir+"api.crt.key"))

	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer listener.Close()
	socket, err := listener.File()
	require.NoError(t, err)
	defer socket.Close()
	proxy := exec.CommandContext(t.Context(), program, "-db", "-f", dir+"haproxy.cfg")
	proxy.ExtraFiles, proxy.Stderr = []*os.File{socket}, t.Output()
	require.NoError(t, proxy.Start())
	t.Cleanup(func() { _ = proxy.Wait() }) // the context has killed it
	return listener.Addr().String(), &tls.Config{RootCAs: member.CA.Pool()}
}

func TestQueueReceiveBehindHAProxyEndsWhenTheWorkerExits(t *testing.T) {
	node := newSoloNode()
	address, config := behindHAProxy(t, node)
	awaitWaiters := func(want int) {
		t.Helper()
		require.Eventually(t, func() bool { return node.data.JobWaiters() == want }, 30*time.Second, 5*time.Millisecond)
	}
	for _, exit := range []func(*tls.Conn) error{
		(*tls.Conn).Close,
		func(c *tls.Conn) error { return c.NetConn().Close() }, // a killed process sends no TLS alert
	} {
		worker, err := tls.Dial("tcp", address, config)
		require.NoError(t, err)
		const body = `{"wait":"1m"}`
		fmt.Fprintf(worker, "POST /v1/queues/q/receive HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", address, len(body), body)
		awaitWaiters(1)
		require.NoError(t, exit(worker))
		awaitWaiters(0)
	}

	live := &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	post := func(path, body string) string {
		resp, err := live.Post("https://"+address+"/v1/queues/q/"+path, media.JSON, strings.NewReader(body))
		require.NoError(t, err)
		return (&door{t: t}).read("POST", resp).body
	}
	post("jobs", `{"json":1}`)
	require.Contains(t, post("receive", ""), `"attempt":1,`)
}

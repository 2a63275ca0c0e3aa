package haproxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// noSilenceLimit is an edit that keeps a timeout from ending a watch.
var noSilenceLimit = []string{"set-timeout server 8s", "set-timeout server 5m"}

// openWatch has both ends of a watch through HAProxy.
type openWatch struct {
	member http.ResponseWriter
	caller io.Reader
}

func (p *memberProxy) watch() openWatch {
	p.t.Helper()
	conn := p.send("GET "+streamedWatch, "\r\n")
	require.NoError(p.t, conn.SetReadDeadline(time.Now().Add(timeout)))
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(p.t, err)
	require.Equal(p.t, 200, resp.StatusCode)
	return openWatch{member: await(p.t, p.watches), caller: resp.Body}
}

func (w openWatch) requireDelivery(t *testing.T) {
	t.Helper()
	_, err := io.WriteString(w.member, "x")
	require.NoError(t, err)
	w.member.(http.Flusher).Flush()
	_, err = io.ReadFull(w.caller, make([]byte, 1))
	require.NoError(t, err)
}

func (w openWatch) requireEnd(t *testing.T) {
	t.Helper()
	_, err := io.ReadAll(w.caller)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "the watch is still open")
}

// setHealth sets the result of a member's readiness checks to "up" or "down".
func (p *memberProxy) setHealth(member, health string) {
	p.t.Helper()
	conn, err := net.Dial("unix", filepath.Join(p.dir, "stats"))
	require.NoError(p.t, err)
	defer conn.Close()
	fmt.Fprintf(conn, "set server trivet/%s health %s\n", member, health)
	reply, err := io.ReadAll(conn)
	require.NoError(p.t, err)
	require.Empty(p.t, strings.TrimSpace(string(reply)))
}

func TestAMemberThatIsMarkedDownLosesOnlyItsWatches(t *testing.T) {
	p := startMemberProxy(t, proxyOptions{edits: noSilenceLimit})
	p.setHealth("n2", "down")
	p.setHealth("n3", "down")
	watchAtN1 := p.watch()
	writeAtN1 := p.send("PUT /v1/kv/held", smallBody)
	pollAtN1 := p.send("GET /v1/kv/held?wait_revision=1", "\r\n")
	p.until("both requests are at n1", func() bool { return p.arrived.Load() == 2 })

	p.setHealth("n2", "up")
	p.setHealth("n2", "down")
	p.setHealth("n3", "up")
	watchAtN1.requireDelivery(t)

	p.setHealth("n1", "down")
	watchAtN1.requireEnd(t)
	p.watch().requireDelivery(t)
	close(p.release)
	require.Equal(t, 200, p.status(writeAtN1))
	require.Equal(t, 200, p.status(pollAtN1))
}

func TestAWatchThatOpensWhileNoMemberIsReadyOutlastsTheElection(t *testing.T) {
	p := startMemberProxy(t, proxyOptions{edits: noSilenceLimit})
	members := []string{"n1", "n2", "n3"}
	for _, member := range members {
		p.setHealth(member, "down")
	}
	watch := p.watch()
	for _, member := range members {
		p.setHealth(member, "up")
	}
	watch.requireDelivery(t)
}

func TestASilentWatchEndsAlthoughItsMemberIsReady(t *testing.T) {
	p := startMemberProxy(t, proxyOptions{edits: []string{"set-timeout server 8s", "set-timeout server 100ms"}})
	conn := p.send("GET "+streamedWatch, "\r\n")
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(timeout)))
	openWatch{caller: conn}.requireEnd(t)
}

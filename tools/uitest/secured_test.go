package uitest

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	harness "trivet/jepsen-lite/cluster"
)

// secure makes c's requests and tabs use the admin's credentials.
func (c *cluster) secure() *cluster {
	config, token, err := c.Credentials()
	require.NoError(c.t, err)
	c.client, c.token = &http.Client{Transport: &http.Transport{TLSClientConfig: config}}, token
	return c
}

func startSecured(t *testing.T, members int) *cluster {
	return serve(t, harness.ForTest(t, harness.Config{Binary: trivet, Nodes: members, TLS: true})).secure()
}

// cli runs a command as the admin, and returns its output.
func (c *cluster) cli(args ...string) string {
	c.t.Helper()
	cmd := exec.Command(trivet, append(args, "--certs", c.CertsDir("admin"))...)
	out, err := cmd.Output()
	require.NoError(c.t, err, "%v", args)
	return strings.TrimSpace(string(out))
}

// behindHAProxy starts HAProxy with the shipped configuration, and makes c's tabs go through it.
func (c *cluster) behindHAProxy() *cluster {
	t := c.t
	if _, err := exec.LookPath("haproxy"); err != nil {
		t.Skip("haproxy is not installed")
	}
	shipped, err := os.ReadFile("../../deploy/haproxy/trivet.cfg")
	require.NoError(t, err)
	dir, certs := t.TempDir(), c.CertsDir("n1")
	var pem []byte
	for _, name := range []string{"api.crt", "api.key"} {
		part, err := os.ReadFile(filepath.Join(certs, name))
		require.NoError(t, err)
		pem = append(pem, part...)
	}
	require.NoError(t, os.WriteFile(filepath.Join(dir, "trivet.pem"), pem, 0o600))
	config := strings.NewReplacer(
		"10.0.0.1:7071", c.Member("n1").API, "10.0.0.2:7071", c.Member("n2").API, "10.0.0.3:7071", c.Member("n3").API,
		"bind :7070", "bind fd@3", "/etc/haproxy/trivet.pem", filepath.Join(dir, "trivet.pem"),
		"/etc/haproxy/trivet-ca.crt", filepath.Join(certs, "ca.crt"),
	).Replace("global\n    maxconn 100\n" + string(shipped))
	require.NotContains(t, config, "10.0.0.")
	config = regexp.MustCompile(`(timeout (connect|check)) \S+`).ReplaceAllString(config, "$1 30s") // for a loaded machine
	config = strings.ReplaceAll(config, "inter 650ms", "inter 5s")
	require.NoError(t, os.WriteFile(filepath.Join(dir, "haproxy.cfg"), []byte(config), 0o600))

	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer listener.Close()
	socket, err := listener.File()
	require.NoError(t, err)
	defer socket.Close()
	proxy := exec.Command("haproxy", "-q", "-db", "-f", filepath.Join(dir, "haproxy.cfg"))
	proxy.ExtraFiles = []*os.File{socket}
	require.NoError(t, harness.Launch(proxy))
	t.Cleanup(func() {
		proxy.Process.Kill()
		proxy.Wait()
	})
	c.front = fmt.Sprint("https://", listener.Addr())
	require.Eventually(t, func() bool {
		resp, err := c.client.Get(c.front + "/readyz")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	}, patience, 50*time.Millisecond)
	return c
}

// The pages work with a token, and although each request may go to another member.
func TestOnASecuredClusterBehindHAProxy(t *testing.T) {
	t.Parallel()
	c := startSecured(t, 3).behindHAProxy()
	for name, scenario := range map[string]func(*cluster){
		"conflict": overwriteAfterAConflict, "retry": doubleClickOnRetry, "leases": leasesWithTheirKeys,
		"drain": drainAndUndo, "watch": watchThatDropsLines, "conditions": conditionsWithTypes,
	} {
		t.Run(name, func(t *testing.T) { scenario(c.in(t)) })
	}
	for name, scenario := range mainPaths {
		t.Run(name, func(t *testing.T) { scenario(c.in(t)) })
	}
	c.awaitSamples()
	c.Member("n3").Kill()
	p := c.open("/ui/")
	p.says("n3 does not respond.", "n3 stopped responding")
	c.Member("n1").Kill()
	c.Member("n2").Kill()
	p.until(`/^(The cluster|n[12]) does not respond/.test(document.querySelector('h1').textContent)`)
}

func TestARevokedTokenIsExplainedAndTheDraftSurvives(t *testing.T) {
	t.Parallel()
	c := startSecured(t, 1)
	c.do("PUT", "/v1/kv/team/a?ttl=1h", "one")
	c.do("POST", "/v1/queues/hidden/jobs", `{"value":""}`)
	limited := *c
	limited.token = c.cli("token", "create", "team", "--write", "team/")
	limited.open("/ui/queues").says("that this token may read")

	p := limited.open("/ui/keys?key=team/a")
	p.edit("keeps another token's TTL")
	p.press("Save")
	p.says("was saved", "leased")
	p.edit("two")
	id := regexp.MustCompile(`"id":"(\w+)"`).FindStringSubmatch(limited.do("GET", "/v1/tokens/self", ""))[1]
	c.cli("token", "revoke", id)
	p.says("Sign in", "expired or was revoked")
	require.NotContains(t, p.text(), "Sign out")
	p.run(fmt.Sprintf(`const box = document.getElementById('token'); box.value = %q; box.form.requestSubmit()`, c.token))
	p.press("Save")
	p.shows("two")
	require.Equal(t, "two", c.do("GET", "/v1/kv/team/a", ""))
}

func TestATokenIsOfferedNothingUntilItsPermissionsAreKnown(t *testing.T) {
	t.Parallel()
	c := startSecured(t, 3)
	c.do("PUT", "/v1/kv/team/a", "one")
	limited := *c
	limited.token = c.cli("token", "create", "team", "--write", "team/")
	require.Eventually(t, func() bool {
		cache, _ := os.ReadFile(filepath.Join(c.Member("n1").Data, "token-cache.json"))
		return strings.Contains(string(cache), `"team"`)
	}, patience, 20*time.Millisecond)
	// A member that restarts without a leader accepts the token for its status, but does not know the token's rules.
	for _, m := range c.Members() {
		m.Kill()
	}
	require.NoError(t, c.Start(t.Context(), "n1"))
	overview, keys := limited.open("/ui/"), limited.open("/ui/keys")
	overview.until(`document.querySelector('h1').textContent === 'n1 cannot reach a quorum.' && document.querySelectorAll('.members select').length === 3`)
	require.False(t, eval[bool](overview, `[...document.querySelectorAll('.members select')].some(s => s.checkVisibility())`))
	serve(t, c.Cluster)
	keys.says("read and write", "1 key")
}

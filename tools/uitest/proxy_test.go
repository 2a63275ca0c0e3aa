package uitest

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/testports"
	harness "trivet/jepsen-lite/cluster"
)

// proxyHost is a name that the browser resolves to loopback. Unlike localhost, it gets no Sec-Fetch-Site header.
const proxyHost = "proxy.test"

// nginx starts nginx with one location block, and returns its URL for the browser.
func nginx(t *testing.T, location string) string {
	if _, err := exec.LookPath("nginx"); err != nil {
		t.Skip("nginx is not installed")
	}
	dir, port := t.TempDir(), testports.Block(t)
	config := fmt.Sprintf(`daemon off; master_process off; pid nginx.pid; events {}
		http { access_log off; client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
			server { listen 127.0.0.1:%d; location %s } }`, port, location)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(config), 0o600))
	server := exec.Command("nginx", "-p", dir, "-e", "stderr", "-c", "nginx.conf")
	server.Stderr = t.Output()
	require.NoError(t, server.Start())
	t.Cleanup(func() {
		server.Process.Kill()
		server.Wait()
	})
	require.Eventually(t, func() bool {
		_, err := http.Head(fmt.Sprintf("http://127.0.0.1:%d/", port))
		return err == nil
	}, time.Minute, 20*time.Millisecond)
	return fmt.Sprintf("http://%s:%d", proxyHost, port)
}

func TestBehindNginxTheUIWorksOrNamesTheSetting(t *testing.T) {
	t.Parallel()
	c := serve(t, harness.ForTest(t, harness.Config{Binary: trivet, Nodes: 1, Args: []string{"--allow-host", proxyHost}}))
	c.do("PUT", "/v1/kv/proxied", "first value")
	const page = "/ui/keys?key=proxied"

	open(t, nginx(t, "/ { proxy_pass "+c.url(1)+"; }")+page).says("proxy_set_header Host $http_host")
	prefixed := nginx(t, "/trivet/ { proxy_pass "+c.url(1)+"/; }")
	var p *tab
	for _, path := range []string{"/trivet/", "/trivet/ui", "/trivet" + page} {
		p = open(t, prefixed+path)
		p.says("does not work under a path prefix")
	}

	// The location block that this page suggests cures both.
	advice, err := chromedp.Run(p.ctx, chromedp.Evaluate[string](`document.querySelector('#unloaded > code').textContent`))
	require.NoError(t, err)
	cured := nginx(t, strings.NewReplacer("location ", "", "MEMBER_URL", c.url(1)).Replace(advice))
	p = open(t, cured+page)
	p.says("first value")
	p.until(`!document.body.innerText.includes('could not load')`)
	p = open(t, cured+"/ui/watch?in=live")
	p.says("Waiting for the first change")
	c.do("PUT", "/v1/kv/live", "second value")
	p.says("second value")

	foreign, err := http.NewRequest("PUT", strings.Replace(cured, proxyHost, "127.0.0.1", 1)+"/v1/kv/live", nil)
	require.NoError(t, err)
	foreign.Header.Set("Origin", "http://other.test")
	resp, err := http.DefaultClient.Do(foreign)
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusForbidden, resp.StatusCode)
}

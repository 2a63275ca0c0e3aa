package uitest

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	harness "trivet/jepsen-lite/cluster"
)

var (
	browser context.Context
	trivet  string
)

func TestMain(m *testing.M) {
	trivet, _ = filepath.Abs("../../bin/trivet")
	if path := os.Getenv("TRIVET"); path != "" {
		trivet = path
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.DisableGPU, chromedp.Flag("disable-quic", true), chromedp.Flag("ignore-certificate-errors", true),
		chromedp.Flag("host-resolver-rules", "MAP "+proxyHost+" 127.0.0.1"),
		// Each window would otherwise load two pages for the popups of its address bar.
		chromedp.Flag("disable-features", "Translate,WebUIOmniboxPopup,WebUIOmniboxAimPopup"))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium does not start as root otherwise
	}
	allocator, endAllocator := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, endBrowser := chromedp.NewContext(allocator)
	if err := chromedp.Do(ctx, chromedp.Navigate("about:blank")); err != nil {
		fmt.Println("no browser:", err, "(Debian's package chromium has one)")
		os.Exit(1)
	}
	browser = ctx
	code := m.Run()
	if common != nil {
		common.Close()
		os.RemoveAll(common.Dir())
	}
	endBrowser()
	endAllocator()
	os.Exit(code)
}

// cluster is the members that a test uses, numbered from 1.
type cluster struct {
	*harness.Cluster
	t      *testing.T
	client *http.Client
	// token is the API token of a secured cluster, and front the URL of a load balancer. Both may be empty.
	token, front string
}

// common is the cluster that most tests use, each with keys of its own. It ends with the tests.
var common *harness.Cluster

func shared(t *testing.T) *cluster {
	if common == nil {
		dir, err := os.MkdirTemp("", "uitest")
		require.NoError(t, err)
		common, err = harness.New(harness.Config{Binary: trivet, Dir: dir, Nodes: 3})
		require.NoError(t, err)
	}
	common.LogOnFailure(t)
	require.Empty(t, common.Deaths())
	return serve(t, common)
}

func start(t *testing.T) *cluster {
	return serve(t, harness.ForTest(t, harness.Config{Binary: trivet, Nodes: 3}))
}

// startAlone starts a cluster of one member.
func startAlone(t *testing.T) *cluster {
	return serve(t, harness.ForTest(t, harness.Config{Binary: trivet, Nodes: 1}))
}

// serve starts the members that are down, and waits until all are ready.
func serve(t *testing.T, members *harness.Cluster) *cluster {
	ctx, cancel := context.WithTimeout(context.Background(), patience) // also used in cleanups
	defer cancel()
	require.NoError(t, members.StartAll(ctx))
	for _, m := range members.Members() {
		require.NoError(t, m.AwaitReady(ctx))
	}
	return &cluster{Cluster: members, t: t, client: http.DefaultClient}
}

func (c *cluster) url(n int) string { return c.URLs()[n-1] }

func (c *cluster) do(method, path, body string) string {
	c.t.Helper()
	return c.doAt(c.url(1), method, path, body)
}

// doAt is do at another URL. It repeats a request that an election has kept from being applied.
func (c *cluster) doAt(url, method, path, body string) string {
	c.t.Helper()
	status, response := c.request(method, url+path, body)
	for retries := 0; retries < 10 && (status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout) && strings.Contains(response, `"not_applied"`); retries++ {
		status, response = c.request(method, url+path, body)
	}
	require.Less(c.t, status, 300, "%s %s: %s", method, path, response)
	return response
}

func (c *cluster) request(method, url, body string) (status int, response string) {
	c.t.Helper()
	r, err := http.NewRequest(method, url, strings.NewReader(body))
	require.NoError(c.t, err)
	if c.token != "" {
		r.Header.Set("Authorization", "Bearer "+c.token)
	}
	resp, err := c.client.Do(r)
	require.NoError(c.t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	require.NoError(c.t, err)
	return resp.StatusCode, string(b)
}

// open opens a page, through the load balancer and with the token if c has them.
func (c *cluster) open(path string) *tab {
	c.t.Helper()
	origin := cmp.Or(c.front, c.url(1))
	if c.token == "" {
		return open(c.t, origin+path)
	}
	p := open(c.t, origin+"/ui/mark.svg")
	p.run(fmt.Sprintf(`sessionStorage.setItem('token', %q)`, c.token))
	p.do(chromedp.Navigate(origin + path))
	return p
}

// in returns c for use in a subtest.
func (c *cluster) in(t *testing.T) *cluster {
	sub := *c
	sub.t = t
	return &sub
}

var names atomic.Int64

// unique returns a name that no test has used, not even an earlier run of the same one.
func (c *cluster) unique(prefix string) string { return fmt.Sprintf("%s%04d", prefix, names.Add(1)) }

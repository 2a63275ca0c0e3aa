package uitest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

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
		chromedp.Flag("host-resolver-rules", "MAP "+proxyHost+" 127.0.0.1"))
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
	t *testing.T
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

// serve starts the members that are down, and waits until all are ready.
func serve(t *testing.T, members *harness.Cluster) *cluster {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute) // also used in cleanups
	defer cancel()
	require.NoError(t, members.StartAll(ctx))
	for _, m := range members.Members() {
		require.NoError(t, m.AwaitReady(ctx))
	}
	return &cluster{members, t}
}

func (c *cluster) url(n int) string { return c.URLs()[n-1] }

func (c *cluster) do(method, path, body string) string {
	c.t.Helper()
	return c.doAt(c.url(1), method, path, body)
}

// doAt is do at another URL.
func (c *cluster) doAt(url, method, path, body string) string {
	c.t.Helper()
	r, err := http.NewRequest(method, url+path, strings.NewReader(body))
	require.NoError(c.t, err)
	resp, err := http.DefaultClient.Do(r)
	require.NoError(c.t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	require.NoError(c.t, err)
	require.Less(c.t, resp.StatusCode, 300, "%s %s: %s", method, path, b)
	return string(b)
}

// tab is a tab of the browser.
type tab struct {
	t   *testing.T
	ctx context.Context
}

func open(t *testing.T, url string) *tab {
	t.Helper()
	ctx, end := chromedp.NewContext(browser)
	t.Cleanup(end)
	ctx, cancel := context.WithTimeout(ctx, 90*time.Second)
	t.Cleanup(cancel)
	p := &tab{t, ctx}
	p.do(chromedp.Navigate(url))
	return p
}

func (p *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	require.NoError(p.t, chromedp.Do(p.ctx, actions...))
}

// until waits until the expression is true.
func (p *tab) until(js string) {
	p.t.Helper()
	if _, err := chromedp.Run(p.ctx, chromedp.Poll[any](js, chromedp.WithPollingTimeout(20*time.Second))); err != nil {
		text, _ := chromedp.Run(p.ctx, chromedp.Evaluate[string](`document.body.innerText`))
		p.t.Fatalf("%s: %v; the page says:\n%s", js, err, text)
	}
}

// yes answers the page's next questions.
func (p *tab) yes() {
	p.t.Helper()
	_, err := chromedp.Run(p.ctx, chromedp.Evaluate[any](`window.asked = []; window.confirm = q => { asked.push(q); return true; }; 0`))
	require.NoError(p.t, err)
}

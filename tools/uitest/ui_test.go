package uitest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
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
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.DisableGPU, chromedp.Flag("disable-quic", true), chromedp.Flag("ignore-certificate-errors", true))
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
		common.stop()
		os.RemoveAll(common.dir)
	}
	endBrowser()
	endAllocator()
	os.Exit(code)
}

// cluster is three processes.
type cluster struct {
	t    *testing.T
	port int
	dir  string
	dev  *exec.Cmd
	out  *output
	*members
}

type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

// Each cluster gets its own block of ports, below Linux's ephemeral range.
const firstPort, blockPorts, blocks = 20000, 20, 450

var lastBlock = os.Getpid() // keeps concurrent runs apart

// freePort returns the first port of the next block in which nothing listens.
func freePort(t *testing.T) int {
search:
	for range blocks {
		lastBlock++
		first := firstPort + lastBlock%blocks*blockPorts
		for i := range blockPorts {
			ln, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", first+i))
			if err != nil {
				continue search
			}
			ln.Close()
		}
		return first
	}
	t.Fatal("no free ports on 127.0.0.1")
	return 0
}

// common is the cluster that most tests use, each with keys of its own. It ends with the tests.
var common *cluster

func shared(t *testing.T) *cluster {
	if common == nil {
		dir, err := os.MkdirTemp("", "uitest")
		require.NoError(t, err)
		defer func() {
			if common == nil { // it did not start
				os.RemoveAll(dir)
			}
		}()
		common = startIn(t, dir)
	}
	c := *common
	c.t = t
	return &c
}

func start(t *testing.T) *cluster {
	c := startIn(t, t.TempDir())
	t.Cleanup(c.stop)
	return c
}

func (c *cluster) stop() {
	_ = c.dev.Process.Signal(syscall.SIGTERM)
	_ = c.dev.Wait()
	for _, node := range c.again {
		_ = node.Process.Signal(syscall.SIGTERM)
		_ = node.Wait()
	}
}

func startIn(t *testing.T, dir string) *cluster {
	port := freePort(t)
	c := &cluster{t: t, port: port, dir: dir, out: &output{}, members: &members{pids: map[int]int{}}}
	c.dev = exec.Command(trivet, "dev", "--dir", dir, "--api-port", fmt.Sprint(port), "--peer-port", fmt.Sprint(port+10), "--etcd-port", "0")
	c.dev.Stdout, c.dev.Stderr = c.out, c.out
	require.NoError(t, c.dev.Start())
	begun := false
	defer func() {
		if !begun {
			c.stop()
		}
	}()
	ready := exec.Command(trivet, "ready", "--wait", "60s", "--endpoints", strings.Join([]string{c.url(1), c.url(2), c.url(3)}, ","))
	b, err := ready.CombinedOutput()
	require.NoError(t, err, "%s", b)
	c.learnMembers()
	begun = true
	return c
}

func (c *cluster) url(n int) string { return fmt.Sprintf("http://127.0.0.1:%d", c.port+n-1) }

func (c *cluster) do(method, path, body string) string {
	c.t.Helper()
	return c.do2(1, method, path, body)
}

// do2 is do through another node.
func (c *cluster) do2(node int, method, path, body string) string {
	c.t.Helper()
	r, err := http.NewRequest(method, c.url(node)+path, strings.NewReader(body))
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

package uitest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

func TestWatchingWithAPause(t *testing.T) {
	c := shared(t)
	p := open(t, c.url(1)+"/ui/watch?in=watched/")
	put := func(from, to int) {
		for i := from; i < to; i++ {
			c.do("PUT", fmt.Sprintf("/v1/kv/watched/%d", i), "v")
		}
	}
	// The page says so once it waits; what is written before is not new.
	p.until(`document.querySelector('.tools span')?.textContent === 'Waiting for the first change'`)
	c.do("PUT", "/v1/kv/watched/first", "v")
	p.until(`document.querySelectorAll('.lines li').length > 0`)
	p.until(`document.querySelector('.tools button').click() ?? document.querySelector('.tools button').textContent === 'Continue'`)
	put(0, 20)
	c.loseLeader()
	put(20, 30)
	p.until(`document.querySelector('.tools span').textContent === 'Paused, 30 waiting' && document.querySelectorAll('.lines li').length === 1`)
	p.until(`document.querySelector('.tools button').click() ?? true`)
	p.until(`document.querySelectorAll('.lines li').length === 31 && document.querySelector('.lines li a').textContent === 'watched/29'`)
}

func TestWhoHoldsWhat(t *testing.T) {
	c := shared(t)
	c.do("POST", "/v1/locks/nightly", `{"ttl":"1h","owner":"host-a"}`)
	c.do("POST", "/v1/leases", `{"ttl":"1h"}`)
	c.do("PUT", "/v1/pools/carts", `{"partitions":16,"ttl":"1h"}`)
	c.do("PUT", "/v1/pools/carts/instances/a", `{"address":"127.0.0.1:9001"}`)
	p := open(t, c.url(1)+"/ui/leases")
	p.until(`[...document.querySelectorAll('tr')].some(r => r.textContent.includes('nightly') && r.textContent.includes('host-a'))`)
	c.loseLeader()
	p = open(t, c.url(1)+"/ui/pools")
	p.until(`document.querySelectorAll('.partitions li').length === 16`)
	p.yes()
	p.until(`document.querySelector('.instance button').click() ?? asked[0] === 'Drain a? It gives its 16 partitions to the others, and gets none until it joins again.'`)
	p.until(`document.querySelector('.instance h2').textContent.includes('drain')`)
}

// etcd's API lets callers choose ids that JavaScript's numbers would round.
func TestALeaseWithALargeID(t *testing.T) {
	const id = "7587869753155676421"
	c := &cluster{t: t, port: freePort(t), out: &output{}}
	at := func(n int) string { return fmt.Sprintf("127.0.0.1:%d", c.port+n-1) }
	node := exec.Command(trivet, "serve", "--id", "n1", "--data", t.TempDir(), "--api", at(1), "--etcd", at(2), "--peer", at(3), "--initial-cluster", "n1="+at(3))
	node.Stdout, node.Stderr = c.out, c.out
	require.NoError(t, node.Start())
	t.Cleanup(func() { _ = node.Process.Signal(syscall.SIGTERM); _ = node.Wait() })
	require.NoError(t, exec.Command(trivet, "ready", "--wait", "30s", "--endpoints", c.url(1)).Run(), "%s", c.out)
	c.do2(2, "POST", "/v3/lease/grant", `{"TTL":300,"ID":"`+id+`"}`)
	c.do2(2, "POST", "/v3/kv/put", `{"key":"aw==","value":"dg==","lease":"`+id+`"}`)

	p := open(t, c.url(1)+"/ui/leases")
	p.until(`[...document.querySelectorAll('tr')].some(r => r.textContent.startsWith('` + id + `'))`)
	p = open(t, c.url(1)+"/ui/keys?key=k")
	p.until(`document.body.textContent.includes('attached to lease ` + id + `')`)
	p.do(chromedp.KeyEvent("e"))
	p.until(`document.activeElement.tagName === 'TEXTAREA'`)
	p.do(chromedp.KeyEvent("2"), chromedp.KeyEvent("s", chromedp.KeyModifiers(chromedp.ModifierCtrl)))
	p.until(`document.body.textContent.includes('written 2 times')`)
	require.Contains(t, c.do("GET", "/v1/kv?prefix=k", ""), `"lease":`+id)
}

// In a closed cluster the page asks for a token, and shows what that one may see.
func TestSigningIn(t *testing.T) {
	dir := t.TempDir()
	c := &cluster{t: t, port: freePort(t), out: &output{}}
	run := func(args ...string) string {
		cmd := exec.Command(trivet, args...)
		cmd.Dir = dir
		b, err := cmd.Output()
		require.NoError(t, err, "%v: %s", args, c.out)
		return string(b)
	}
	at := fmt.Sprintf("127.0.0.1:%d", c.port)
	run("cert", "init", "n1="+at)
	node := exec.Command(trivet, "serve", "--id", "n1", "--data", "d", "--certs", "certs/n1", "--api", at, "--peer", fmt.Sprintf("127.0.0.1:%d", c.port+10),
		"--initial-cluster", fmt.Sprintf("n1=127.0.0.1:%d", c.port+10))
	node.Dir, node.Stdout, node.Stderr = dir, c.out, c.out
	require.NoError(t, node.Start())
	t.Cleanup(func() { _ = node.Process.Signal(syscall.SIGTERM); _ = node.Wait() })
	run("ready", "--wait", "30s", "--certs", "certs/admin")
	run("put", "seen/a", "1", "--certs", "certs/admin")
	token := run("token", "create", "looks", "--read", "seen/", "--certs", "certs/admin")
	admin, err := os.ReadFile(filepath.Join(dir, "certs/admin/token"))
	require.NoError(t, err)

	p := open(t, "https://"+at+"/ui/keys?in=seen/&key=seen/a")
	p.until(`document.querySelector('h1')?.textContent === 'Sign in' && document.getElementById('alarm').hidden`)
	p.do(chromedp.KeyEvent("tv1.wrong\r"))
	p.until(`document.querySelector('.notice')?.textContent.length > 5`)
	p.until(`document.getElementById('token').value = '\u200b'`) // a space without width, as from a chat
	p.do(chromedp.KeyEvent(token + "\r"))
	p.until(`document.querySelector('pre.content')?.textContent === '1'`)
	p.do(chromedp.Navigate("https://" + at + "/ui/keys"))
	p.until(`document.querySelector('.empty b')?.textContent === 'This token may not read all of these keys.'`)
	p.do(chromedp.KeyEvent("gc"))
	p.until(`document.querySelector('.members .leader select')?.hidden`)
	p.do(chromedp.KeyEvent("gl"))
	p.until(`document.querySelector('main').textContent.includes('lacks: admin')`)
	p.until(`sessionStorage.clear() ?? true`)
	p.do(chromedp.Navigate("https://" + at + "/ui/leases"))
	p.until(`document.querySelector('h1')?.textContent === 'Sign in'`)
	p.do(chromedp.KeyEvent(string(admin) + "\r"))
	p.until(`document.querySelector('main').textContent.includes('Locks, leases and sessions') && !document.querySelector('main').textContent.includes('lacks')`)
}

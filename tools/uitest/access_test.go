package uitest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	harness "trivet/jepsen-lite/cluster"
)

// In a secured cluster the page asks for a token, and offers what that token permits.
func TestSigningIn(t *testing.T) {
	c := serve(t, harness.ForTest(t, harness.Config{Binary: trivet, Nodes: 1, TLS: true}))
	dir, at := c.Dir(), c.Member("n1").API
	run := func(args ...string) string {
		cmd := exec.Command(trivet, args...)
		cmd.Dir = dir
		b, err := cmd.Output()
		require.NoError(t, err, "%v", args)
		return string(b)
	}
	run("ready", "--wait", "30s", "--certs", "certs/admin")
	run("put", "seen/a", "1", "--certs", "certs/admin")
	run("put", "team/b", "2", "--ttl", "3h", "--certs", "certs/admin")
	run("pool", "create", "carts", "--certs", "certs/admin")
	token := run("token", "create", "looks", "--read", "seen/", "--write", "team/", "--lock", "team/", "--read-pool", "carts",
		"--read", "mixed/", "--none", "mixed/secret/", "--certs", "certs/admin")
	admin, err := os.ReadFile(filepath.Join(dir, "certs/admin/token"))
	require.NoError(t, err)

	p := open(t, "https://"+at+"/ui/keys?in=seen/&key=seen/a")
	p.until(`document.querySelector('h1')?.textContent === 'Sign in' && document.getElementById('alarm').hidden`)
	p.do(chromedp.KeyEvent("tv1.wrong\r"))
	p.until(`document.querySelector('.notice')?.textContent.length > 5`)
	p.until(`document.getElementById('token').value = '\u200b'`) // a space without width, as from a chat
	p.do(chromedp.KeyEvent(token + "\r"))
	p.until(`document.querySelector('pre.content')?.textContent === '1' && document.querySelector('.acts').textContent === 'Read-only'`)
	p.do(chromedp.Navigate("https://" + at + "/ui/keys"))
	p.until(`document.querySelector('.row .name')?.title === 'seen/a' && !document.querySelector('.sum button')`)
	p.until(`[...document.querySelectorAll('.scope button')].map(b => b.textContent).join() === 'seen/,team/'`)
	p.until(`document.querySelectorAll('.scope button')[1].click() ?? true`)
	p.until(`document.querySelector('.row .name')?.title === 'team/b' && (document.querySelector('.row').click() ?? true)`)
	p.until(`document.querySelector('.meta')?.textContent.includes('expires in 3 h') && document.querySelector('.acts .go').textContent === 'Edit'`)
	p.shoot("scoped")
	p.do(chromedp.KeyEvent("gw"))
	p.until(`document.querySelector('.tools span')?.textContent === 'Waiting for the first change'`)
	p.do(chromedp.KeyEvent("gp"))
	p.until(`document.querySelector('main').textContent.includes('256 partitions')`)
	p.do(chromedp.Navigate("https://" + at + "/ui/keys?in=mixed/"))
	p.until(`document.querySelector('.empty b')?.textContent === 'This token may not read all of these keys.'`)
	p.do(chromedp.KeyEvent("gc"))
	p.until(`document.querySelector('.members .leader select')?.hidden`)
	p.do(chromedp.KeyEvent("gl"))
	p.until(`import('/ui/api.js').then(api => api.call('/v1/locks/team/nightly', { method: 'POST', body: { ttl: '1h' } })) && true`)
	p.until(`document.querySelector('[aria-label="Held locks"] tbody th')?.textContent === 'team/nightly' && !document.body.textContent.includes('lacks')`)

	p.until(`document.getElementById('through').textContent.startsWith('looks')`)
	p.do(chromedp.Click("#signout"), chromedp.WaitVisible("#token"))
	p.until(`sessionStorage.length === 0 && document.getElementById('signout').hidden`)
	p.do(chromedp.Navigate("https://" + at + "/ui/leases"))
	p.until(`document.querySelector('h1')?.textContent === 'Sign in'`)
	p.do(chromedp.KeyEvent(string(admin) + "\r"))
	p.until(`document.querySelector('main').textContent.includes('Sessions') && !document.querySelector('main').textContent.includes('lacks')`)
}

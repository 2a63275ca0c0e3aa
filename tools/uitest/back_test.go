package uitest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// leaveAndReturn scrolls down, follows a link to a key, calls away, and requires that Back restores the position.
func (p *tab) leaveAndReturn(link string, away func()) {
	p.t.Helper()
	p.until(`scrollTo(0, 300) ?? scrollY === 300`)
	p.run(fmt.Sprintf(`document.querySelector(%q).click()`, link))
	p.until(`document.body.dataset.page === 'keys' && !!document.querySelector('pre.content')`)
	away()
	p.run(`history.back()`)
	// The browser scrolls on by a line that is added above.
	p.until(`document.body.dataset.page !== 'keys' && scrollY >= 300 && scrollY < 340`)
}

func TestBackReturnsToTheLinesOfAWatch(t *testing.T) { backToAWatch(shared(t)) }

func backToAWatch(c *cluster) {
	prefix := c.unique("back/") + "/"
	p := c.open("/ui/watch?in=" + prefix)
	p.says("Waiting for the first change")
	c.putKeys(prefix, 60)
	p.says("60 changes")
	p.leaveAndReturn(".lines a", func() { c.do("PUT", "/v1/kv/"+prefix+"away", "meanwhile") })
	p.says("61 changes", "meanwhile", prefix+"000")
	p.run(`import('/ui/nav.js').then(nav => nav.go(location.href + 'other/'))`)
	p.says("Waiting for the first change")
	p.run(`history.back()`)
	p.says("61 changes")
}

func TestBackReturnsToListsAndReports(t *testing.T) {
	t.Parallel()
	c := startAlone(t)
	c.failJobs("mail", 30, "payload", "error")
	const letters = `document.querySelectorAll('[aria-label="Dead letters"] tbody tr').length`
	p := c.open("/ui/queues?queue=mail")
	p.press("Show more jobs")
	p.until(letters + ` === 20`)
	p.leaveAndReturn(`[aria-label="Dead letters"] a`, func() {})
	p.until(letters + ` === 20`)
	p.run(`document.querySelector('[data-state=ready]').click()`)
	p.says("has no ready jobs")
	p.run(`history.back()`)
	p.until(letters + ` === 20`)

	c.putKeys("docs/", 60)
	for _, name := range strings.Fields("a b c d") {
		c.do("PUT", "/v1/indexes/"+name, `{"prefix":"docs/","strict":false,"fields":[{"field":"/n","type":"decimal"}]}`)
	}
	p = c.open("/ui/indexes")
	p.do(chromedp.EmulateViewport(390, 700))
	p.until(`document.querySelector('a[href$="index=b"]').click() ?? true`)
	p.says("Query b")
	p.until(`document.querySelector('form').getBoundingClientRect().bottom <= innerHeight`)
	p.shoot("index-chosen")
	p.press("Check all documents")
	p.says("60 skipped")
	p.leaveAndReturn(`[aria-label=Report] a`, func() {})
	require.Contains(t, p.text(), "60 skipped")

	p = c.open("/ui/keys")
	p.until(`document.querySelector('.row.folder').click() ?? true`)
	const tree = `document.querySelector('.tree')`
	p.until(`(` + tree + `.scrollTop = 600) && ` + tree + `.scrollTop === 600 && !` + rowNames + `.includes('000')`)
	p.run(`document.querySelector('nav [data-page=pools]').click()`)
	p.says("There are no pools")
	p.run(`history.back()`)
	p.until(tree + `.scrollTop === 600 && ` + rowNames + `.includes('025')`)
}

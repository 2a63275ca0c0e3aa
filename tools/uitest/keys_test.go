package uitest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

func TestTextStaysText(t *testing.T) {
	c := shared(t)
	evil := `<img src=x onerror="document.title='owned'">` + "\u202egnp.exe"
	c.do("PUT", "/v1/kv/text/%3Cimg%20src=x%20onerror=alert(1)%3E", evil)
	p := open(t, c.url(1)+"/ui/keys?in=text/&key=text/%3Cimg%20src=x%20onerror=alert(1)%3E")
	p.until(`document.querySelector('pre.content')?.textContent.includes('onerror') && !document.querySelector('pre img, h1 img, .row img')`)
	// The policy itself refuses markup from strings.
	_, err := chromedp.Run(p.ctx, chromedp.Evaluate[any](`document.body.innerHTML = '<b>x</b>'`))
	require.Error(t, err)

	c.do("POST", "/v1/txn", `{"then":[{"op":"put","key64":"dGV4dC//","value64":"/wA="},{"op":"put","key":"text/..","value":"dots"}]}`)
	p = open(t, c.url(1)+"/ui/keys?key64=dGV4dC//")
	p.until(`document.querySelector('pre.content')?.textContent.startsWith('000000  ff 00')`)
	p = open(t, c.url(1)+"/ui/keys?key=text/..")
	p.until(`document.querySelector('pre.content')?.textContent === 'dots'`)
	c.do("PUT", "/v1/kv/text/large", strings.Repeat("x", 1<<20))
	p = open(t, c.url(1)+"/ui/keys?key=text/large")
	p.until(`document.querySelector('pre.content')?.textContent.length > 100000 && document.querySelector('.meta').textContent.includes('1.0')`)
}

func TestEditingAgainstSomebodyElse(t *testing.T) {
	c := shared(t)
	c.do("PUT", "/v1/kv/edit/a", "one")
	p := open(t, c.url(1)+"/ui/keys?key=edit/a")
	p.until(`document.querySelector('pre.content')?.textContent === 'one'`)
	c.do("PUT", "/v1/kv/edit/a", "two")
	p.until(`document.querySelector('pre.content')?.textContent === 'two'`) // live
	p.do(chromedp.KeyEvent("e"))
	p.until(`document.activeElement.tagName === 'TEXTAREA'`)
	c.do("PUT", "/v1/kv/edit/a", "three")
	p.until(`document.querySelector('.notice')?.textContent.startsWith('Changed meanwhile')`)
	c.loseLeader()
	p.do(chromedp.KeyEvent("mine "), chromedp.KeyEvent("s", chromedp.KeyModifiers(chromedp.ModifierCtrl)))
	p.says("was not saved")
	require.Equal(t, "three", c.do("GET", "/v1/kv/edit/a", ""))
	p.press("Overwrite")
	p.until(`document.querySelector('pre.content')?.textContent.endsWith('mine two')`)
	require.Contains(t, c.do("GET", "/v1/kv/edit/a", ""), "mine two")
}

func TestBrokenJSONNeedsConfirmation(t *testing.T) {
	c := shared(t)
	c.do("PUT", "/v1/kv/json/a", `{"n":1}`)
	p := open(t, c.url(1)+"/ui/keys?key=json/a")
	save := func(value string) {
		p.edit(value)
		p.press("Save")
	}
	p.until(`(window.confirm = q => { window.declined = q; return false; }) && true`)
	save(`{"n":2}`)
	p.until(`document.querySelector('pre.content').textContent.includes('2')`)
	save(`{"n":3,}`)
	p.until(`declined.startsWith('This is not valid JSON')`)
	require.Equal(t, `{"n":2}`, c.do("GET", "/v1/kv/json/a", ""))
	p.yes()
	p.press("Save")
	p.until(`document.querySelector('pre.content')?.textContent === '{"n":3,}'`)
}

// An answer about a key that is not shown any more must not get into the one that is.
func TestALateAnswerAboutAnotherKey(t *testing.T) {
	c := shared(t)
	c.do("PUT", "/v1/kv/late/a", "from a")
	c.do("PUT", "/v1/kv/late/b", "from b")
	p := open(t, c.url(1)+"/ui/keys?in=late/")
	p.until(`document.querySelectorAll('.row').length === 2`)
	p.afterResponse(`"late/a"`, `await new Promise(release => window.release = release)`)
	p.until(`document.querySelectorAll('.row')[0].click() ?? true`)
	p.until(`!!window.release`)
	p.until(`document.querySelectorAll('.row')[1].click() ?? true`)
	p.until(`document.querySelector('pre.content')?.textContent === 'from b' && document.querySelectorAll('.history button').length === 1`)
	p.until(`window.release() ?? true`)
	p.do(chromedp.KeyEvent("e"))
	p.until(`document.querySelector('textarea')?.value.endsWith('from b')`) // the driver types the e as well
}

func TestPuttingAnOldValueBack(t *testing.T) {
	c := shared(t)
	key := fmt.Sprintf("back/%d", time.Now().UnixNano()) // the cluster keeps the history of an earlier run
	c.do("PUT", "/v1/kv/"+key, "good")
	c.do("PUT", "/v1/kv/"+key, "bad")
	c.do("DELETE", "/v1/kv/"+key, "")
	p := open(t, c.url(1)+"/ui/keys?key="+key)
	p.until(`document.querySelector('.gone')?.textContent === 'This key does not exist.' && document.querySelectorAll('.history button').length === 3`)
	c.loseLeader()
	p.until(`document.querySelectorAll('.history button')[2].click() ?? document.querySelector('pre.content')?.textContent === 'good'`)
	p.press("Restore this value")
	p.until(`document.querySelector('pre.content')?.textContent === 'good' && !document.querySelector('.asof')`)
	require.Equal(t, "good", c.do("GET", "/v1/kv/"+key, ""))
}

func TestDeletingAFolderNamesTheNumberOfKeys(t *testing.T) {
	c := shared(t)
	for i := range 12 {
		c.do("PUT", fmt.Sprintf("/v1/kv/trash/%d", i), "x")
	}
	p := open(t, c.url(1)+"/ui/keys?in=trash/")
	p.until(`document.querySelector('.sum')?.textContent.startsWith('12 keys')`)
	p.yes()
	c.loseLeader()
	p.until(`document.querySelector('.sum button')?.click() ?? true`)
	p.until(`asked[0] === 'Delete all 12 keys that begin with trash/?'`)
	p.until(`document.querySelector('.empty b')?.textContent === 'No key has this prefix.'`)
	require.Contains(t, c.do("GET", "/v1/kv?prefix=trash/&count_only=true", ""), `"count":0`)
}

func TestFoldersShowTheirSizeAndQuota(t *testing.T) {
	c := shared(t)
	c.do("PUT", "/v1/quotas?prefix=sized/tenants/&each=true", `{"limit_bytes":4096}`)
	c.do("PUT", "/v1/kv/sized/tenants/acme/1", strings.Repeat("x", 1900))
	c.do("PUT", "/v1/kv/sized/tenants/globex-international/1", "x")
	p := open(t, c.url(1)+"/ui/keys?in=sized/&key=sized/tenants/acme/1")
	p.until(`[...document.querySelectorAll('.row.folder .bytes')].map(e => e.textContent.replaceAll('\u202f', '')).join() === '2.2KiB,2.0KiB of 4.0KiB,165B of 4.0KiB'`)
	p.shoot("usage")
	c.do("DELETE", "/v1/quotas?prefix=sized/tenants/&each=true", "")
}

func TestKeyboardAlone(t *testing.T) {
	c := shared(t)
	c.do("PUT", "/v1/kv/board/x/a", "by keyboard")
	p := open(t, c.url(1)+"/ui/keys")
	p.until(`document.querySelector('.row.folder')`)
	// KeyEvent sends the character even if the page has refused the key, so "/" would be in the box too.
	p.do(chromedp.Focus(chromedp.CSS("#find")), chromedp.KeyEvent("board/"))
	p.until(`document.querySelector('.sum').textContent.startsWith('1 key') && ` + rowNames + ` === 'x/'`) // an earlier listing can have one key too
	c.loseLeader()
	p.do(chromedp.KeyEvent("\r"))
	p.until(`document.activeElement.role === 'tree'`)
	p.do(chromedp.KeyEvent("\r"))
	p.until(`document.querySelectorAll('.row .name')[1]?.textContent === 'a'`)
	p.do(chromedp.KeyEvent("\u0301"), chromedp.KeyEvent("\r"))
	p.until(`document.querySelector('pre.content')?.textContent === 'by keyboard'`)
	p.do(chromedp.KeyEvent("gl"))
	p.until(`location.pathname === '/ui/leases'`)
}

func TestANewKeyByKeyboard(t *testing.T) {
	c := shared(t)
	p := open(t, c.url(1)+"/ui/keys?in=new/")
	p.until(`document.querySelector('.empty b')?.textContent === 'No key has this prefix.'`)
	p.do(chromedp.KeyEvent("n"))
	p.until(`document.activeElement.ariaLabel === 'Name of the new key'`)
	p.until(`(document.activeElement.value = 'new/') === 'new/'`) // the driver types the n as well
	p.do(chromedp.KeyEvent("settings"), chromedp.KeyEvent("\r"))
	p.until(`document.activeElement.tagName === 'TEXTAREA'`)
	p.do(chromedp.KeyEvent("on"), chromedp.KeyEvent("s", chromedp.KeyModifiers(chromedp.ModifierCtrl)))
	p.until(`document.querySelector('pre.content')?.textContent === 'on' && document.activeElement.textContent === 'Edit'`)
	require.Equal(t, "on", c.do("GET", "/v1/kv/new/settings", ""))

	c.do("PUT", "/v1/kv/new/settings", "off")
	p.until(`document.querySelector('pre.content')?.textContent === 'off' && document.activeElement.textContent === 'Edit'`)
	p.until(`document.querySelector('pre.content').focus() ?? document.activeElement.tagName === 'PRE'`)
	c.do("PUT", "/v1/kv/new/settings", "Delete")
	p.until(`document.querySelector('pre.content')?.textContent === 'Delete' && document.activeElement.tagName === 'PRE'`)
	p.until(`document.querySelectorAll('.history button')[2]?.focus() ?? document.activeElement.closest('.history') != null`)
	p.do(chromedp.KeyEvent("\r"))
	p.until(`document.querySelector('pre.content')?.textContent === 'on' && document.activeElement.ariaCurrent === 'true'`)
	p.until(`document.querySelectorAll('.history button')[0].click() ?? document.querySelector('pre.content')?.textContent === 'Delete'`)
	p.yes()
	// An answer that is lost says nothing about the key.
	end := p.lose(`"delete"`)
	p.until(`[...document.querySelectorAll('.acts button')].find(b => b.textContent === 'Delete')?.click() ?? true`)
	p.until(`document.body.innerText.includes('may have been deleted') && !!document.querySelector('.gone')`)
	end()
	c.do("PUT", "/v1/kv/new/settings", "again")
	p.until(`document.querySelector('pre.content')?.textContent === 'again'`)
	p.yes()
	p.until(`[...document.querySelectorAll('.acts button')].find(b => b.textContent === 'Delete')?.click() ?? true`)
	p.until(`document.activeElement.id === 'find'`) // no key is left to go to
	require.Contains(t, c.do("GET", "/v1/kv?prefix=new/&count_only=true", ""), `"count":0`)
}

// Each token of the array becomes a node, and there are more of them than a call can take as arguments.
func TestLongJSONArrayIsShown(t *testing.T) {
	c := shared(t)
	c.do("PUT", "/v1/kv/long/array", "["+strings.Repeat("0,", 99_999)+"7]")
	p := open(t, c.url(1)+"/ui/keys?key=long/array")
	p.until(`document.querySelectorAll('pre.content .lit').length === 100000 && document.querySelector('pre.content').textContent.endsWith('7\n]')`)
}

func TestElementTakesAnyNumberOfChildren(t *testing.T) {
	p := open(t, shared(t).url(1)+"/ui/keys")
	p.do(chromedp.Evaluate[chromedp.Void](`void import('/ui/dom.js').then(({ h }) => { window.children = h('p', {}, Array(300000).fill('x')).childNodes.length; })`))
	p.until(`window.children === 300000`)
}

func TestEnterOpensNoRowOfThePreviousSearch(t *testing.T) {
	c := shared(t)
	prefix := c.unique("twice/") + "/"
	c.do("PUT", "/v1/kv/"+prefix+"a", "previous")
	c.do("PUT", "/v1/kv/"+prefix+"b", "wanted")
	p := c.open("/ui/keys?in=" + prefix)
	p.until(rowNames + ` === 'a,b'`)
	p.run(`window.held = new Promise(release => window.release = release)`)
	p.afterResponse("/v1/kv?", `await held`)
	p.run(`const box = document.getElementById('find'); box.value += 'b'; box.focus()`)
	p.do(chromedp.KeyEvent("\r\r"))
	require.NotContains(t, eval[string](p, `location.search`), "key=")
	p.run(`release()`)
	p.until(rowNames + ` === 'b'`)
	p.do(chromedp.KeyEvent("\r"))
	p.shows("wanted")
}

func TestALinkShowsItsKeyInTheTree(t *testing.T) { followALinkIntoALargeFolder(shared(t)) }

func followALinkIntoALargeFolder(c *cluster) {
	prefix := c.unique("team/users") + "/"
	c.putKeys(prefix, 500)
	c.putKeys(prefix+"450/", 300)
	p := c.open("/ui/keys?key=" + prefix + "450/250")
	p.until(`(row => row.textContent === '250' && row.contains(document.elementFromPoint(100, row.getBoundingClientRect().y + 5)))(document.querySelector('.row[aria-selected=true]'))`)
	p.shoot("linked")

	p = c.open("/ui/keys?in=" + prefix + "&key=" + prefix + "400")
	p.until(`!!document.querySelector('.row[aria-selected=true]')`)
	p.awaitRefresh("keys_only")
	p.run(`document.querySelector('.tree').scrollTop = 0`)
	p.until(rowNames + `.startsWith('Show the first keys,301,302,')`)
	p.shoot("skipped")
	p.run(`document.querySelector('.row').click()`)
	p.until(rowNames + `.startsWith('000,001,')`)
}

package uitest

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// draft is an expression for the text in the editor, if that is open.
const draft = `[...document.querySelectorAll('textarea')].find(box => box.checkVisibility())?.value`

// edit opens the editor, and replaces its text.
func (p *tab) edit(text string) {
	p.t.Helper()
	p.press("Edit")
	p.write(text)
}

func (p *tab) write(text string) {
	p.t.Helper()
	p.until(draft + ` !== undefined`)
	p.run(fmt.Sprintf(`document.querySelector('textarea').value = %q`, text))
}

// shows waits until the editor is closed, and the pane shows a value.
func (p *tab) shows(value string) {
	p.t.Helper()
	p.until(fmt.Sprintf(`%s === undefined && document.querySelector('pre.content').textContent === %q`, draft, value))
}

// item returns a key's JSON.
func (c *cluster) item(key string) string { return c.do("GET", "/v1/kv/"+key+"?values=json", "") }

func TestOverwriteStoresTheDraftAndKeepsTheCurrentExpiry(t *testing.T) {
	overwriteAfterAConflict(shared(t))
}

func overwriteAfterAConflict(c *cluster) {
	t, key := c.t, c.unique("conflict/")
	c.do("PUT", "/v1/kv/"+key, "first")
	p := c.open("/ui/keys?in=" + key + "&key=" + key)
	for _, round := range []struct {
		query   string
		expires bool
	}{{"?ttl=1h", true}, {"?ttl=2h", true}, {"", false}} {
		p.edit("mine")
		c.do("PUT", "/v1/kv/"+key+round.query, "theirs")
		p.press("Save")
		p.until(`!!` + button("Overwrite"))
		p.until(fmt.Sprintf(`document.querySelector('.row[aria-selected=true]').textContent.includes('leased') === %t`, round.expires))
		p.write("merged")
		p.shoot("conflict")
		shown := p.text()
		p.press("Overwrite")
		p.shows("merged")
		require.Contains(t, shown, "theirs")
		require.Contains(t, c.item(key), `"merged"`)
		p.until(fmt.Sprintf(`document.querySelector('.meta').textContent.includes('expires in') === %t`, round.expires))
	}

	// Overwrite replaces only the value that it shows.
	p.edit("mine")
	c.do("PUT", "/v1/kv/"+key, "seen")
	p.press("Save")
	p.says("The key has this value")
	c.do("PUT", "/v1/kv/"+key, "unseen")
	p.says("Changed meanwhile")
	p.press("Overwrite")
	p.says("unseen")
	require.Equal(t, "unseen", c.do("GET", "/v1/kv/"+key, ""))
}

func TestARepeatedEnterOnSaveDoesNotOverwrite(t *testing.T) {
	c := shared(t)
	key := c.unique("enter/")
	c.do("PUT", "/v1/kv/"+key, "first")
	p := c.open("/ui/keys?key=" + key)
	p.edit("mine")
	c.do("PUT", "/v1/kv/"+key, "theirs")
	p.run(button("Save") + `.focus()`)
	p.do(chromedp.KeyEvent("\r"))
	p.until(`!!` + button("Overwrite"))
	p.do(chromedp.KeyEvent("\r"))
	require.Contains(t, p.text(), "was not saved")
}

func TestAKeyThatEndedDuringAnEditCanBeCreatedAgain(t *testing.T) {
	c := shared(t)
	key := c.unique("ended/")
	c.do("PUT", "/v1/kv/"+key+"?ttl=1h", "first")
	p := c.open("/ui/keys?key=" + key)
	p.edit("mine")
	c.do("DELETE", "/v1/kv/"+key, "")
	p.press("Save")
	p.says("It was deleted", "it has no expiry")
	p.press("Create again")
	p.shows("mine")
}

func TestLeavingADraftAlwaysAsks(t *testing.T) {
	c := shared(t)
	prefix := c.unique("draft/") + "/"
	c.do("PUT", "/v1/kv/"+prefix+"a", "old")
	c.do("PUT", "/v1/kv/"+prefix+"a", "new")
	c.do("PUT", "/v1/kv/"+prefix+"b", "other")
	p := c.open("/ui/keys?in=" + prefix)
	p.until(`document.querySelectorAll('.row')[1] && (document.querySelector('.row').click() ?? true)`)
	const reloadAsks = `!dispatchEvent(new Event('beforeunload', { cancelable: true }))`
	p.edit("new")
	require.False(t, eval[bool](p, reloadAsks), "nothing has been typed")
	p.write("typed")
	p.until(`document.querySelectorAll('.history button')[1].click() ?? true`)
	require.Equal(t, "typed", eval[string](p, draft+` ?? 'lost'`))
	require.True(t, eval[bool](p, reloadAsks))

	p.no()
	for i, leave := range []string{
		`document.querySelector('nav [data-page=pools]').click()`, `document.querySelectorAll('.row')[1].click()`,
		`history.back()`, button("Cancel") + `.click()`, button("New key") + `.click()`,
	} {
		p.run(leave)
		p.until(fmt.Sprintf(`asked.length === %d && %s === 'typed' && location.search.endsWith('a')`, i+1, draft))
	}
	p.yes()
	p.run(`document.querySelectorAll('.row')[1].click()`)
	p.shows("other")
	require.False(t, eval[bool](p, reloadAsks))
}

func TestTextTypedDuringASaveIsKept(t *testing.T) {
	c := shared(t)
	key := c.unique("slow/")
	c.do("PUT", "/v1/kv/"+key, "first")
	p := c.open("/ui/keys?key=" + key)
	p.edit("sent")
	end := p.afterResponse(`"put"`, `await new Promise(release => window.release = release)`)
	p.press("Save")
	p.until(`!!window.release`)
	end()
	require.Contains(t, p.text(), "Saving…")
	require.False(t, eval[bool](p, `!!`+button("Save")))
	p.write("sent, and more")
	p.run(`release()`)
	p.says("was saved")
	p.press("Save")
	p.shows("sent, and more")

	// A save whose response is lost can be repeated.
	p.edit("last")
	end = p.lose(`"put"`)
	p.press("Save")
	p.says("may have been saved")
	end()
	p.press("Save")
	p.shows("last")
}

func TestRestoreReplacesNoUnseenValueAndDropsNoExpirySilently(t *testing.T) {
	c := shared(t)
	key := c.unique("restore/")
	c.do("PUT", "/v1/kv/"+key+"?ttl=1h", "old")
	c.do("PUT", "/v1/kv/"+key+"?ttl=1h", "new")
	p := c.open("/ui/keys?key=" + key)
	openOldest := func(versions int) {
		p.until(fmt.Sprintf(`document.querySelectorAll('.history button')[%d].click() ?? true`, versions-1))
		p.shows("old")
	}
	p.yes()
	openOldest(2)
	c.do("PUT", "/v1/kv/"+key+"?ttl=1h", "unseen")
	p.until(`document.querySelectorAll('.history button').length === 3`)
	p.press("Restore")
	p.says("was not restored. It was changed meanwhile.")
	p.shoot("restore")
	require.Equal(t, "unseen", c.do("GET", "/v1/kv/"+key, ""))

	p.press("Show current")
	c.do("DELETE", "/v1/kv/"+key, "")
	p.says("This key does not exist.")
	openOldest(4)
	p.no()
	p.press("Restore")
	p.until(`asked[0].includes('permanent')`)
	require.Contains(t, c.do("GET", "/v1/kv?count_only=true&prefix="+key, ""), `"count":0`)
}

func TestAnEditKeepsTheKeyEvictable(t *testing.T) {
	c := shared(t)
	key := c.unique("cache/")
	c.do("PUT", "/v1/kv/"+key+"?evictable=true&ttl=1h", "first")
	p := c.open("/ui/keys?in=" + key + "&key=" + key)
	p.until(`['.meta', '.row'].every(part => document.querySelector(part).textContent.includes('evictable'))`)
	p.edit("saved")
	p.press("Save")
	p.shows("saved")
	require.Regexp(t, `"lease":\d+.*"evictable":true`, c.item(key))
	p.yes()
	p.until(`document.querySelectorAll('.history button')[1].click() ?? true`)
	p.press("Restore")
	p.says("was restored")
	require.Contains(t, c.item(key), `"evictable":true`)

	// Overwrite keeps the other writer's choice, or a permanent value could be evicted.
	p.until(`document.querySelector('.meta').textContent.includes('written 3 times')`)
	p.edit("mine")
	c.do("PUT", "/v1/kv/"+key, "permanent")
	p.press("Save")
	p.press("Overwrite")
	p.shows("mine")
	require.NotContains(t, c.item(key), "evictable")
}

func TestAnEditAltersNoOtherByte(t *testing.T) {
	c := shared(t)
	const odd = "\ufeff\n\x00\u2028<img src=x>e\u0301 \U0001F600\n"
	key := c.unique("bytes/")
	c.do("PUT", "/v1/kv/"+key, odd)
	p := c.open("/ui/keys?key=" + key)
	p.press("Edit")
	p.run(`document.querySelector('textarea').value += 'more'`)
	p.press("Save")
	p.says("was saved")
	require.Equal(t, odd+"more", c.do("GET", "/v1/kv/"+key, ""))
}

// Otherwise, the next edit would start from the replaced value, and conflict with the user's own write.
func TestAWriteIsReportedOnlyOnceThePaneShowsIt(t *testing.T) {
	c := shared(t)
	key := c.unique("reported/")
	c.do("PUT", "/v1/kv/"+key, "first")
	p := c.open("/ui/keys?key=" + key)
	p.yes()
	p.edit("second")
	p.afterResponse("/v1/", `if (!/"(put|delete)"/.test(o?.body)) await new Promise(done => setTimeout(done, 300))`)
	paneAt := func(report string) string {
		p.says(report)
		return eval[string](p, `document.querySelector('.viewer').innerText`)
	}
	p.press("Save")
	assert.Contains(t, paneAt("was saved"), "second")
	p.until(`document.querySelectorAll('.history button')[1].click() ?? true`)
	p.press("Restore")
	assert.Contains(t, paneAt("was restored"), "first")
	p.press("Delete")
	assert.Contains(t, paneAt("was deleted"), "This key does not exist")
}

func TestASaveWhoseResponseWasLostIsNoConflict(t *testing.T) {
	c := shared(t)
	key := c.unique("own/")
	c.do("PUT", "/v1/kv/"+key, "first")
	p := c.open("/ui/keys?key=" + key)
	saveAndLose := func() {
		end := p.lose(`"put"`)
		p.press("Save")
		p.says("may have been saved")
		end()
	}
	p.edit("sent")
	saveAndLose()
	p.says("The key has the text that you saved")
	p.shoot("own-write")

	// The next save may come before the watch reports the write.
	p.run(`const real = fetch; window.fetch = (url, o) => url.startsWith('/v1/watch') ? Promise.reject(new TypeError('cut off')) : real(url, o)`)
	p.write("sent again")
	saveAndLose()
	p.write("and more")
	p.press("Save")
	p.shows("and more")
}

func TestAnotherWriteOfTheSameTextIsNotTakenForALostSave(t *testing.T) {
	c := shared(t)
	key := c.unique("switch/")
	c.do("PUT", "/v1/kv/"+key, "off")
	p := c.open("/ui/keys?key=" + key)
	p.edit("on")
	p.run(`window.realFetch = fetch; window.fetch = (url, o) => o?.body?.includes('"put"') ? Promise.reject(new TypeError('cut off')) : realFetch(url, o)`)
	p.press("Save")
	p.says("may have been saved")
	p.run(`window.fetch = realFetch`)

	// From this write on, the save can no longer be applied.
	c.do("PUT", "/v1/kv/"+key, "paused")
	c.do("PUT", "/v1/kv/"+key, "on")
	p.until(listedVersions + `.length === 3`)
	require.NotContains(t, p.text(), "the text that you saved")
	p.write("mine")
	p.press("Save")
	p.until(`!!` + button("Overwrite"))

	// Nor is the save recognized later, when the draft has another base.
	c.do("PUT", "/v1/kv/"+key, "on")
	p.until(listedVersions + `.length === 4`)
	require.NotContains(t, p.text(), "the text that you saved")
}

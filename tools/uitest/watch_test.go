package uitest

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

func TestAWatchDoesNotDateMissedChangesToItsReconnection(t *testing.T) {
	t.Parallel()
	c := startAlone(t)
	p := c.open("/ui/watch")
	p.says("Waiting for the first change")
	c.awaitSamples()
	p.run(`const real = fetch; window.blocked = /./; window.fetch = (url, o) => blocked?.test(url) ? Promise.reject(new TypeError('offline')) : real(url, o)`)
	p.says("Disconnected")
	c.do("PUT", "/v1/kv/missed", "")
	c.awaitSamples()
	reconnected := time.Now().UnixMilli()

	const newest = `document.querySelector('.lines time')`
	p.run(`blocked = /activity/`) // the watch catches up before the page has the samples
	p.says("One change")
	require.Regexp(t, `^by \d`, eval[string](p, newest+`.textContent`))
	p.run(`blocked = null`)
	p.until(fmt.Sprintf(`Date.parse(%s.dateTime) < %d`, newest, reconnected))
	p.shoot("watch-late")
}

func TestTheMenuReturnsToAPausedWatch(t *testing.T) {
	c := shared(t)
	prefix := c.unique("menu/") + "/"
	p := c.open("/ui/watch?in=" + prefix)
	p.says("Waiting for the first change")
	c.do("PUT", "/v1/kv/"+prefix+"first", "")
	p.says("One change")
	p.press("Pause")
	c.putKeys(prefix, 700)
	const paused = "Paused, 500 waiting, 200 dropped"
	p.says(paused)
	for _, back := range []func(){
		func() { p.run(`document.querySelector('nav [data-page=watch]').click()`) },
		func() { p.do(chromedp.KeyEvent("gw")) },
	} {
		p.run(`document.querySelector('nav [data-page=pools]').click()`)
		back()
		p.says(paused, prefix+"first")
		require.Equal(t, prefix, eval[string](p, `document.querySelector('.tools input').value`))
	}
	p.shoot("watch-paused")
}

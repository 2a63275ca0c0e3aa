package uitest

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// TestScreenshots makes the pictures of the README, in the folder TRIVET_SHOTS.
func TestScreenshots(t *testing.T) {
	dir := os.Getenv("TRIVET_SHOTS")
	if dir == "" {
		t.Skip("make screenshots runs it")
	}
	c := start(t)
	load := exec.Command(trivet, "bench", "--endpoints", c.url(1)+","+c.url(2)+","+c.url(3), "--clients", "8", "--duration", "60s", "--keys", "1000", "--mix", "80/20")
	require.NoError(t, load.Start())
	shoot := func(name, path, ready string) {
		p := open(t, c.url(1)+path)
		p.do(chromedp.EmulateViewport(1200, 810, chromedp.EmulateScale(1.5)))
		p.until(ready)
		picture, err := chromedp.Run(p.ctx, chromedp.CaptureScreenshot())
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(dir+"/"+name+".png", picture, 0o644))
	}
	require.NoError(t, load.Wait())
	c.do("PUT", "/v1/kv/settings/web", `{"greeting":"hello","workers":8,"regions":["north","south"]}`)
	c.do("PUT", "/v1/kv/settings/web", `{"greeting":"welcome","workers":12,"regions":["north","south"]}`)
	for i := range 24 {
		c.do("PUT", fmt.Sprintf("/v1/kv/carts/%04d", i), `{"items":2}`)
		c.do("PUT", fmt.Sprintf("/v1/kv/users/u%02d", i), `{"name":"Ann"}`)
	}
	shoot("cluster", "/ui/", `document.querySelectorAll('.members tbody tr').length === 3 && document.querySelector('.chart .line').getAttribute('d').length > 200`)
	shoot("keys", "/ui/keys?key=settings/web", `document.querySelector('pre.content .name') && document.querySelectorAll('.history button').length === 2`)
}

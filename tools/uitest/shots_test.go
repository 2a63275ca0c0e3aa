package uitest

import (
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestScreenshots makes the pictures of the README, in the directory TRIVET_SHOTS.
func TestScreenshots(t *testing.T) {
	dir := os.Getenv("TRIVET_SHOTS")
	if dir == "" {
		t.Skip("make screenshots runs it")
	}
	c := start(t)
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	for member := 1; member <= 3; member++ {
		load.Go(func() { assert.NoError(t, visit(ctx, c.url(member))) })
	}
	shoot := func(name, path, ready string) {
		p := open(t, c.url(1)+path)
		p.do(chromedp.EmulateViewport(1200, 810, chromedp.EmulateScale(1.5)))
		p.until(ready)
		picture, err := chromedp.Run(p.ctx, chromedp.CaptureScreenshot())
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(dir+"/"+name+".png", picture, 0o644))
	}
	time.Sleep(10 * time.Minute) // the width of the charts
	c.do("PUT", "/v1/kv/settings/web", `{"greeting":"hello","workers":8,"regions":["north","south"]}`)
	c.do("PUT", "/v1/kv/settings/web", `{"greeting":"welcome","workers":12,"regions":["north","south"]}`)
	for i := range 24 {
		c.do("PUT", fmt.Sprintf("/v1/kv/carts/%04d", i), `{"items":2}`)
		c.do("PUT", fmt.Sprintf("/v1/kv/users/u%02d", i), `{"name":"Ann"}`)
	}
	shoot("cluster", "/ui/", `document.querySelectorAll('.members tbody tr').length === 3 && document.querySelector('.chart .line').getAttribute('d').length > 200`)
	shoot("keys", "/ui/keys?key=settings/web", `document.querySelector('pre.content .name') && document.querySelectorAll('.history button').length === 2 && document.querySelector('.bytes').textContent`)
}

// visit writes and reads sessions at a slowly varying rate until ctx is done.
func visit(ctx context.Context, member string) error {
	for i, began := 0, time.Now(); ctx.Err() == nil; i++ {
		method, body := http.MethodGet, ""
		if i%5 == 0 {
			method, body = http.MethodPut, `{"user":"ann"}`
		}
		r, err := http.NewRequest(method, fmt.Sprint(member, "/v1/kv/sessions/", i/5%1000), strings.NewReader(body))
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			return err
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		time.Sleep(time.Second / time.Duration(110+40*math.Sin(time.Since(began).Minutes())))
	}
	return nil
}

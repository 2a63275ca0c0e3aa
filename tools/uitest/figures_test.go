package uitest

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// TestFigures prints how fast the page is, with a million keys in one folder, and what it costs the node.
func TestFigures(t *testing.T) {
	if os.Getenv("TRIVET_FIGURES") == "" {
		t.Skip("make ui-figures runs it")
	}
	c := start(t)
	load := exec.Command(trivet, "bench", "--endpoints", c.url(1)+","+c.url(2)+","+c.url(3), "--keys", "1000000", "--value-bytes", "16", "--mix", "get", "--duration", "1s", "--clients", "256")
	b, err := load.CombinedOutput()
	require.NoError(t, err, "%s", b)
	time.Sleep(5 * time.Second) // what follows the load

	var first, folder, frames []float64
	for range 9 {
		p := open(t, c.url(1)+"/ui/")
		p.until(`performance.getEntriesByName('first-contentful-paint').length && document.querySelector('h1')?.textContent.startsWith('All')`)
		first = append(first, eval[float64](p, `performance.getEntriesByName('first-contentful-paint')[0].startTime`))
		p.do(chromedp.Navigate(c.url(1) + "/ui/keys"))
		p.until(`document.querySelector('.row.folder .count')?.textContent === '1,000,000'`)
		folder = append(folder, p.after(`document.querySelector('.row.folder').click()`, `document.querySelectorAll('.row').length > 10`))
		p.until(`(() => { const tree = document.querySelector('.tree'), times = window.frames_ = []; let last;
			const step = now => { if (last) times.push(now - last); last = now; tree.scrollTop += 300; if (times.length < 120) requestAnimationFrame(step); };
			requestAnimationFrame(step); return true; })()`)
		p.until(`window.frames_.length === 120`)
		frames = append(frames, eval[float64](p, `window.frames_.toSorted((a, b) => a - b)[113]`))
	}
	used := func() float64 { // seconds of processor time of node 1
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", c.Member("n1").Process().PID()))
		require.NoError(t, err)
		f := strings.Fields(string(stat))
		user, _ := strconv.Atoi(f[13])
		system, _ := strconv.Atoi(f[14])
		return float64(user+system) / 100
	}
	during := func() float64 {
		before := used()
		time.Sleep(30 * time.Second)
		return (used() - before) / 30 * 100
	}
	p := open(t, "about:blank")
	without := during()
	p.do(chromedp.Navigate(c.url(1) + "/ui/"))
	p.until(`document.querySelector('h1')?.textContent.startsWith('All')`)
	with := during()
	p.do(chromedp.Navigate(c.url(1) + "/ui/keys"))
	p.until(`document.querySelector('.row.folder').click() ?? true`)
	withTree := during()
	median := func(v []float64) float64 { slices.Sort(v); return v[len(v)/2] }
	fmt.Printf("first picture               %4.0f ms\nfolder of a million keys    %4.0f ms\nframe while scrolling, p95  %4.1f ms\nthe node, page open         %4.2f %% of a core more (%.2f without)\nthe node, key tree open     %4.2f %% of a core more\n",
		median(first), median(folder), median(frames), with-without, without, withTree-without)
}

// after returns how many milliseconds after an action the page is so, at the end of a frame.
func (p *tab) after(action, so string) float64 {
	p.t.Helper()
	p.until(`(() => { const begin = performance.now(); window.took = 0; ` + action + `;
		const look = () => { if (` + so + `) window.took = performance.now() - begin; else requestAnimationFrame(look); }; look(); return true; })()`)
	p.until(`window.took > 0`)
	return eval[float64](p, `window.took`)
}

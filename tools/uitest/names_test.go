package uitest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSimilarKeysLookDifferent(t *testing.T) {
	c := shared(t)
	names := []string{"ann", "ann ", "ann  ", " ann", "ann\n", `ann\n`, `"ann\n"`, "ann\t", "ann\u00a0", "ann\u200b", "ann\u3164", "a nn", "a  nn", "\u00e9", "e\u0301", "\u202enna"}
	for _, name := range names {
		key, _ := json.Marshal("odd/" + name)
		c.do("POST", "/v1/batch", fmt.Sprintf(`{"ops":[{"op":"put","key":%s,"value":""}]}`, key))
	}
	c.do("PUT", "/v1/kv/odd/%E9", "") // not UTF-8, but é in Latin-1
	const shown = `[...document.querySelectorAll('.row .name')].map(el => el.textContent)`
	p := open(t, c.url(2)+"/ui/keys?in=odd/&key=odd/ann%0A")
	p.fits() // which also makes the window tall enough for all rows
	p.until(fmt.Sprintf(`new Set(%s.map(name => name.normalize().replace(/\s+/g, ' ').replace(/[^ -~é]/g, '').trim())).size === %d`, shown, len(names)+1))
	p.until(`['ann', 'a nn', 'é', 'ann\\n', '"ann "', '"\\xe9"'].every(name => ` + shown + `.includes(name))`)
	p.until(`document.querySelector('h1')?.textContent === '"odd/ann\\n"'`)
	p.shoot("names")
}

func TestALongValueSaysThatItIsCut(t *testing.T) {
	c, key := shared(t), "long/"+strings.Repeat("k", 1000)
	c.do("PUT", "/v1/kv/"+key, strings.Repeat("x y ", 70_000))
	p := open(t, c.url(2)+"/ui/keys?in=long/&key="+key)
	p.until(`document.querySelector('.frame')?.textContent.startsWith('Only the first 262,144 of 280,000 characters')`)
	p.fits()
	p.shoot("long-value")
}

// The first page ends with a folder, and the second with a key that is not UTF-8.
func TestScrollingOutlivesTheHistory(t *testing.T) {
	c := start(t)
	ops := []string{`{"op":"put","key":"o/199/more","value":""}`}
	for i := range 500 {
		if key := fmt.Sprintf("o/%03d", i); i == 199 {
			ops = append(ops, `{"op":"put","key":"o/199/a","value":""}`)
		} else if i != 399 {
			ops = append(ops, fmt.Sprintf(`{"op":"put","key":%q,"value":""}`, key))
		}
	}
	c.do("POST", "/v1/batch", `{"ops":[`+strings.Join(ops, ",")+`]}`)
	c.do("PUT", "/v1/kv/o/399%FF", "")
	p := open(t, c.url(1)+"/ui/keys?in=o/")
	p.until(`document.querySelector('.row .name')?.textContent === '000'`)
	var written struct{ Revision uint64 }
	require.NoError(t, json.Unmarshal([]byte(c.do("PUT", "/v1/kv/other", "")), &written))
	c.do("POST", "/v1/compact", fmt.Sprintf(`{"revision":%d}`, written.Revision))
	p.until(`(document.querySelector('.tree').scrollTop = 1e6) && document.querySelector('.row[aria-posinset="500"] .name')?.textContent === '499'`)
}

func TestLongNamesFitThePages(t *testing.T) {
	c, long := start(t), strings.Repeat("n", 120)
	c.do("POST", "/v1/locks/"+long+long, `{"ttl":"10m","owner":"`+long+`"}`)
	p := open(t, c.url(2)+"/ui/leases")
	p.until(`document.querySelector('[aria-label="Held locks"]')?.textContent.includes('nnnn')`)
	p.fits()
	p.shoot("long-leases")

	p = open(t, c.url(2)+"/ui/watch?in=wide/")
	p.until(`document.querySelector('.tools span')?.textContent === 'Waiting for the first change'`)
	for i := range 40 {
		c.do("PUT", fmt.Sprint("/v1/kv/wide/", long, i), long+long)
	}
	p.until(`document.querySelectorAll('.lines li').length === 40`)
	p.fits()
	p.shoot("long-watch")

	name := long[:60]
	c.do("PUT", "/v1/pools/"+name, `{"partitions":1000,"ttl":"1h"}`)
	c.do("PUT", "/v1/pools/"+name+"/instances/"+name, `{"address":"`+name+`:80"}`)
	p = open(t, c.url(2)+"/ui/pools")
	p.until(`document.querySelector('.instance') !== null`)
	p.fits()
	p.shoot("long-pools")
}

package uitest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// condition is a row of the query form. kind is the type of the value, and is empty for a field of the index.
type condition struct{ field, op, value, kind string }

// query replaces the conditions of the query form, and submits it.
func (p *tab) query(conditions ...condition) {
	p.t.Helper()
	p.until(`!!` + button("Add condition"))
	p.run(`for (let remove; remove = ` + button("Remove") + `;) remove.click()`)
	for _, c := range conditions {
		p.press("Add condition")
		p.run(fmt.Sprintf(`const row = [...document.querySelectorAll('form [role=group]')].at(-1);
			for (const [name, value] of Object.entries({ field: %q, op: %q, type: %q, operand: %q })) {
				const control = row.querySelector('[name=' + name + ']');
				if (!value) continue;
				control.value = value;
				control.dispatchEvent(new Event('input', { bubbles: true }));
			}`, c.field, c.op, c.kind, c.value))
	}
	p.press("Run query")
}

// finds waits until the results are the keys with these last segments, separated by commas.
func (p *tab) finds(names string) {
	p.t.Helper()
	p.until(fmt.Sprintf(`[...document.querySelectorAll('[aria-label=Results] tbody th')].map(th => th.textContent.split('/').at(-1)).join() === %q`, names))
}

func TestAConditionHasTheTypeThatWasChosen(t *testing.T) { conditionsWithTypes(shared(t)) }

func conditionsWithTypes(c *cluster) {
	name := c.unique("typed-")
	for key, document := range map[string]string{
		"a": `{"n":1,"x":5,"day":"2030-01-01T00:00:00Z","at":"2030-01-01T12:00:00+02:00","tags":["red"]}`,
		"b": `{"n":2,"x":"5","day":"2030-01-02T00:00:00Z","at":"2030-01-01T11:00:00Z"}`,
		"c": `{"n":3,"x":12345678901234567891,"day":"2030-01-03T00:00:00Z"}`,
		"d": `{"n":4,"x":"a, b","day":"2030-01-04T00:00:00Z"}`,
		"e": `{"n":5,"x":true,"day":"2030-01-05T00:00:00Z"}`,
	} {
		c.do("PUT", "/v1/kv/"+name+"/"+key, document)
	}
	c.do("PUT", "/v1/indexes/"+name, `{"prefix":"`+name+`/","fields":[{"field":"/day","type":"time"},{"field":"/n","type":"decimal"}]}`)
	p := c.open("/ui/indexes?index=" + name)
	for _, q := range []struct {
		condition
		want string
	}{
		{condition{"/x", "==", "5", "decimal"}, "a"},
		{condition{"/x", "==", "5", "text"}, "b"},
		{condition{"x", "==", "12345678901234567891", "decimal"}, "c"},
		{condition{"/x", "in", `5, "a, b"`, "text"}, "b,d"},
		{condition{"/x", "==", "true", "boolean"}, "e"},
		{condition{"/at", "<", "2030-01-01T11:30:00Z", "time"}, "a,b"},
		{condition{"/at", "<", "2030-01-01T11:30:00Z", "text"}, "b"},
		{condition{"/tags", "contains", "red", "text"}, "a"},
		{condition{"/at", "is_null", "", ""}, "c,d,e"},
		{condition{"/day", "<", "2030-01-03", ""}, "a,b"},
		{condition{"/n", "in", "2,5", ""}, "b,e"},
	} {
		p.query(q.condition)
		p.finds(q.want)
	}
	p.query(condition{"/x", "==", "5", ""})
	p.says("Choose the type of /x.")

	p.query(condition{"/n", "<", "4", ""}, condition{"/x", "==", "5", "text"})
	p.finds("b")
	p.run(`document.querySelector('[aria-label=Results] a').click()`)
	p.until(`document.body.dataset.page === 'keys'`)
	p.run(`history.back()`)
	p.finds("b")
	p.shoot("conditions")
}

func TestAFilteredQueryContinuesAfterEmptyPages(t *testing.T) {
	t.Parallel()
	c := startAlone(t)
	for i := range 7 { // a page ends after 4 MiB of examined documents
		c.do("PUT", fmt.Sprint("/v1/kv/large/", i), fmt.Sprintf(`{"n":%d,"last":%t,"pad":%q}`, i, i == 6, strings.Repeat("x", 1_000_000)))
	}
	c.do("PUT", "/v1/indexes/large", `{"prefix":"large/","fields":[{"field":"/n","type":"decimal"}]}`)
	p := c.open("/ui/indexes")
	p.run(`window.pages = []`)
	p.afterResponse("/query", `pages.push(JSON.parse(body).items.length)`)
	p.query(condition{"/last", "==", "true", "boolean"})
	p.finds("6")
	p.says("1 document. 7 were examined.")
	require.Contains(t, eval[[]int](p, `pages`), 0, "no page was empty")
}

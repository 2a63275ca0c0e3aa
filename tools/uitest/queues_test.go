package uitest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// failJobs makes n dead letters with an error.
func (c *cluster) failJobs(queue string, n int, payload, why string) {
	c.do("POST", "/v1/batch", `{"ops":[`+strings.Repeat(fmt.Sprintf(`,{"op":"enqueue","queue":%q,"value":%q}`, queue, payload), n)[1:]+`]}`)
	for n > 0 {
		var got struct {
			Jobs []struct{ ID, Receipt string }
		}
		require.NoError(c.t, json.Unmarshal([]byte(c.do("POST", "/v1/queues/"+queue+"/receive", `{"limit":100,"visibility":"5m"}`)), &got))
		require.NotEmpty(c.t, got.Jobs)
		var ops []string
		for _, j := range got.Jobs {
			ops = append(ops, fmt.Sprintf(`{"op":"nack","queue":%q,"id":%q,"receipt":%q,"dead":true,"error":%q}`, queue, j.ID, j.Receipt, why))
		}
		c.do("POST", "/v1/batch", `{"ops":[`+strings.Join(ops, ",")+`]}`)
		n -= len(ops)
	}
}

func TestRetryingAllDeadLetters(t *testing.T) {
	c, queue := shared(t), strings.Repeat("q", 120)
	c.failJobs(queue, 230, strings.Repeat("payload", 100), `Post "https://mail.example.com/`+strings.Repeat("x", 100)+`": context deadline exceeded`)
	for i := range 30 {
		c.do("POST", fmt.Sprintf("/v1/queues/other-%d/jobs", i), `{"value":""}`)
	}
	const rows = `document.querySelectorAll('[aria-label="Dead letters"] tbody tr')`
	p := open(t, c.url(2)+"/ui/queues?queue="+queue)
	p.until(rows + `.length === 10 && document.body.textContent.includes('Showing 10 of 230 jobs.')`)
	p.until(`document.querySelector('h2').getBoundingClientRect().bottom <= innerHeight`)
	p.fits()
	p.shoot("queues-long")
	p.until(`document.querySelector('[aria-label="Dead letters"] ~ button').click() ?? true`)
	p.until(rows + `.length === 20`)

	p.yes()
	p.until(`document.querySelector('[name=retry-all]').click() ?? asked[0].startsWith('Retry all 230 dead letters')`)
	p.until(`document.body.textContent.includes('Retried 230 jobs of') && ` + rows + `.length === 0 && document.querySelector('[name=retry-all]').hidden`)
	require.Contains(t, c.do("GET", "/v1/queues/"+queue, ""), `"ready":230,"in_flight":0,"delayed":0,"dead":0`)
}

func TestJobsByStateAndID(t *testing.T) {
	c := shared(t)
	const path, rows = "/v1/queues/billing", `document.querySelectorAll('main section + section tbody tr')`
	enqueue := func(body string) string {
		var job struct{ ID string }
		require.NoError(t, json.Unmarshal([]byte(c.do("POST", path+"/jobs", body)), &job))
		return job.ID
	}
	group := strings.Repeat("g", 200)
	enqueue(`{"value":"running","group":"` + group + `"}`)
	blocked := enqueue(`{"value":"behind","group":"` + group + `","unique":"<b>u "}`)
	enqueue(`{"value":"later","delay":"3h30m"}`)
	c.do("POST", path+"/receive", `{"visibility":"10m"}`)

	p := open(t, c.url(2)+"/ui/queues?queue=billing")
	p.until(`document.body.textContent.includes('This queue has no dead letters.')`)
	p.yes()
	show := func(state, text string) {
		p.until(`document.querySelector('[data-state=` + state + `]').click() ?? true`)
		p.until(rows + `.length === 1 && ` + text + `.test(` + rows + `[0].textContent)`)
	}
	show("in_flight", `/running.*times out in/`)
	show("blocked", `/behind.*group ggg.*unique key "<b>u "/`)
	p.fits()
	p.shoot("queues-blocked")
	show("delayed", `/later.*due in 3 h/`)
	p.until(rows + `[0].querySelector('button:enabled').click() ?? true`)
	p.until(`document.body.textContent.includes('This queue has no delayed jobs.')`)
	show("ready", `/later/`)

	submit := func(name, value string) {
		p.until(fmt.Sprintf(`(box => { box.value = %q; box.form.querySelector('button:enabled').click(); return true; })(document.querySelector('[name=%s]'))`, value, name))
	}
	submit("job", " "+blocked+" ")
	p.until(rows + `.length === 1 && /behind.*blocked, group/.test(` + rows + `[0].textContent)`)
	p.until(rows + `[0].querySelector('button:enabled').click() ?? true`)
	p.until(`document.body.textContent.includes('This queue has no such job.')`)

	p.until(`document.querySelector('[name=pause]:enabled').click() ?? true`)
	p.until(`document.querySelector('[name=pause]').textContent === 'Resume queue' && document.body.textContent.includes('billing paused')`)
	require.Contains(t, c.do("POST", path+"/receive", ""), `"jobs":[]`)
	p.until(`document.querySelector('[name=pause]:enabled').click() ?? true`)
	p.until(`document.querySelector('[name=pause]').textContent === 'Pause queue'`)
	require.NotContains(t, c.do("GET", path, ""), "paused")

	submit("retention", "soon")
	p.until(`/was not set.*duration/.test(document.getElementById('outcome').textContent)`)
	submit("retention", "168h")
	p.until(`document.querySelector('[name=retention]').value === '7d' && asked.at(-1).includes('after 168h')`)
	submit("retention", "")
	p.until(`document.body.textContent.includes('are kept until')`)
	require.NotContains(t, c.do("GET", path, ""), "dead_retention")
}

package uitest

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestALostResponseIsReportedAsUnknown(t *testing.T) {
	c := shared(t)
	prefix := c.unique("lost/") + "/"
	c.putKeys(prefix, 3)
	p := c.open("/ui/keys?in=" + prefix)
	p.yes()
	p.lose("DELETE")
	p.press("Delete all")
	p.says("may have been deleted", "No key has this prefix.")
}

func TestActionsWithoutALeaderSayWhyUntilItIsBack(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.do("PUT", "/v1/pools/carts", `{"partitions":4,"ttl":"1h"}`)
	c.do("PUT", "/v1/pools/carts/instances/a", `{"address":"127.0.0.1:9001"}`)
	c.do("POST", "/v1/queues/mail/jobs", `{"value":""}`)
	pools, queues, overview := c.open("/ui/pools"), c.open("/ui/queues?queue=mail"), c.open("/ui/")
	pools.says("Drain")
	queues.says("Pause queue")
	c.Member("n2").Kill()
	c.Member("n3").Kill()
	for _, p := range []*tab{pools, queues, overview} {
		p.says("n1 cannot reach a quorum.")
		p.yes()
	}
	require.True(t, eval[bool](pools, `(drain => { drain.click(); return drain.disabled && document.body.innerText.includes('is being started'); })(`+button("Drain")+`)`))
	queues.press("Pause queue")
	overview.change("tr:last-child", "Remove member")

	const reason = "This member has no leader."
	queues.says("mail was not paused. " + reason)
	overview.says("n3 was not removed. " + reason)
	pools.says("was not started. " + reason)
	pools.awaitRefresh("/v1/pools/")
	require.Contains(t, pools.text(), reason)
	pools.shoot("no-leader")

	serve(t, c.Cluster)
	overview.says("n3 was not removed. The cluster has recovered since.")
}

func TestARecoveryKeepsTheProgressOfAnInterruptedAction(t *testing.T) {
	c := shared(t)
	queue := c.unique("interrupted-")
	c.failJobs(queue, 2, "payload", "error")
	p := c.open("/ui/queues?queue=" + queue)
	p.yes()
	p.lose("after=queues") // the request for the second page of dead letters
	p.press("Retry all")
	p.says("was not completed", "2 jobs had been retried")
	p.run(`import('/ui/action.js').then(action => action.recovered())`)
	p.says("The cluster has recovered since.")
	require.Contains(t, p.text(), "2 jobs had been retried")
}

func TestADrainSaysWhatFollowsAndCanBeUndone(t *testing.T) { drainAndUndo(shared(t)) }

func drainAndUndo(c *cluster) {
	name := c.unique("drain-")
	pool := "/v1/pools/" + name
	c.do("PUT", pool, `{"partitions":16,"ttl":"1h"}`)
	c.do("PUT", pool+"/instances/a", `{"address":"127.0.0.1:9001"}`)
	p := c.open("/ui/pools?pool=" + name)
	p.yes()
	p.press("Drain")
	p.until(`/no partition will have an owner.*Undo drain/.test(asked[0])`)
	p.says("The drain of a was started.")
	p.press("Undo drain")
	p.says("The drain of a was undone.", "ready")

	c.do("PUT", pool+"/instances/b", `{"address":"127.0.0.1:9002"}`)
	c.do("PUT", pool+"/followers/lb", `{"revision":1,"ttl":"1m","down":[{"instance":"b","reason":"status 500"}]}`)
	p.says("lb reports it down: status 500")
	require.Regexp(c.t, `9002\W+down`, p.text())
	p.shoot("pool")
	p.press("Drain")
	p.until(`/^Drain a. It gives its \d+ partitions? to the others, but they are all reported down/.test(asked[1])`)
}

func TestANewKeyWithAnExistingNameSaysSo(t *testing.T) {
	c := shared(t)
	key := c.unique("taken/")
	c.do("PUT", "/v1/kv/"+key, "first")
	p := c.open("/ui/keys?make=" + key)
	p.press("Write its value")
	p.says("already exists")
	require.Equal(t, "Name of the new key", eval[string](p, `document.activeElement.ariaLabel`))
	p.shoot("name-taken")
}

func TestAQueueExplainsABadRetentionAndTheCountOfADeletedJob(t *testing.T) {
	c := shared(t)
	queue := c.unique("flight-")
	c.do("POST", "/v1/queues/"+queue+"/jobs", `{"value":"","group":"g"}`)
	c.do("POST", "/v1/queues/"+queue+"/receive", `{"visibility":"5m"}`)
	p := c.open("/ui/queues?state=in_flight&queue=" + queue)
	p.says("Jobs in flight: 1")
	p.yes()
	p.press("Delete")
	p.until(`[...document.querySelectorAll('#outcome, .note')].filter(e => e.textContent.includes('counts as in flight')).length === 2`)
	p.run(`const box = document.querySelector('[name=retention]'); box.value = 'soon'; box.form.requestSubmit()`)
	p.says("was not set. Enter a duration with its unit")
	require.Equal(t, 1, eval[int](p, `asked.length`))
	p.shoot("retention")
}

func TestATokenSeesNoRawErrorAndNoMessageOfAnother(t *testing.T) {
	t.Parallel()
	c := startSecured(t, 1)
	c.do("PUT", "/v1/pools/carts", `{"ttl":"1h"}`)
	c.do("PUT", "/v1/pools/carts/instances/a", `{"address":"127.0.0.1:9001"}`)
	limited := *c
	limited.token = c.cli("token", "create", "deploy", "--one-pool", "carts")
	for _, page := range []string{"watch", "keys?key=a", "queues?queue=mail"} {
		p := limited.open("/ui/" + page)
		p.until(`/This token may not read (this|all of these) (key|queue)/.test(document.querySelector('.value, .narrow').innerText)`)
		p.shoot("no-rights-" + page[:4])
	}
	p := limited.open("/ui/pools")
	p.yes()
	p.press("Drain")
	p.says("was started")
	c.cli("token", "revoke", regexp.MustCompile(`"id":"(\w+)"`).FindStringSubmatch(limited.do("GET", "/v1/tokens/self", ""))[1])
	p.says("Sign in")
	require.NotContains(t, p.text(), "was started")
}

package uitest

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// compact discards the whole history, as the cluster does with what is five minutes old.
func (c *cluster) compact() {
	var written struct{ Revision uint64 }
	require.NoError(c.t, json.Unmarshal([]byte(c.do("PUT", "/v1/kv/tick", "")), &written))
	c.do("POST", "/v1/compact", fmt.Sprintf(`{"revision":%d}`, written.Revision))
}

func TestHistoryRestoresAValueThatIsOlderThanTheHistory(t *testing.T) { restoreAnOldValue(shared(t)) }

func restoreAnOldValue(c *cluster) {
	deleted, edited := c.unique("old/"), c.unique("old/")
	c.do("PUT", "/v1/kv/"+deleted, "precious")
	c.do("PUT", "/v1/kv/"+edited, "precious")
	c.compact()
	restore := func(p *tab, key string) {
		p.until(`document.querySelectorAll('.history button')[1].click() ?? true`)
		p.shows("precious")
		p.shoot("history")
		p.press("Restore this value")
		p.says("was restored")
		require.Equal(c.t, "precious", c.do("GET", "/v1/kv/"+key, ""))
	}

	c.do("DELETE", "/v1/kv/"+deleted, "")
	restore(c.open("/ui/keys?key="+deleted), deleted)

	p := c.open("/ui/keys?key=" + edited)
	p.says("older than the retained history")
	p.edit("mistake")
	p.press("Save")
	p.shows("mistake")
	restore(p, edited)
}

func TestAnUndoThatChangesNothingSaysSo(t *testing.T) { undoTheDrainOfAStoppingInstance(shared(t)) }

func undoTheDrainOfAStoppingInstance(c *cluster) {
	name := c.unique("stopping-")
	instance := "/v1/pools/" + name + "/instances/127.0.0.1:9001"
	c.do("PUT", "/v1/pools/"+name, `{"partitions":4,"ttl":"1h"}`)
	c.do("PUT", instance, `{"address":"127.0.0.1:9001","weight":7}`)
	c.do("POST", instance+"/drain", "")
	p := c.open("/ui/pools?pool=" + name)
	// An instance that is stopping drains itself again.
	p.afterResponse("DELETE", `await real(url, { ...o, method: 'POST' })`)
	p.press("Undo drain")
	p.says("was not undone", "stopping")
	p.until(`/^127.0.0.1:9001\s+drain\w+\W+weight 7/.test(document.querySelector('.instance h2').textContent)`)
	p.shoot("undo-drain")
}

func TestAKeyThatKeepsChangingCanBeDeleted(t *testing.T) {
	c := shared(t)
	key := c.unique("busy/")
	c.do("PUT", "/v1/kv/"+key, "one")
	p := c.open("/ui/keys?key=" + key)
	p.shows("one")
	p.run(`window.asked = []; window.confirm = question => {
		const write = new XMLHttpRequest();
		write.open('PUT', '/v1/kv/` + key + `', false);
		write.send('newer');
		return asked.push(question) !== 2;
	}`)
	p.press("Delete")
	p.says("was not deleted. It was changed meanwhile.")
	p.press("Delete")
	p.says("was deleted.", "This key does not exist.")
	require.Contains(t, eval[string](p, `asked[3]`), "Delete it anyway?")
}

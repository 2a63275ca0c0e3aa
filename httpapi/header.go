package httpapi

import (
	"slices"
	"strconv"
	"strings"

	"trivet/httpapi/internal/listen"
)

// noStore forbids caching. Without it, a cache could serve any response heuristically, even that of a
// linearizable read.
const noStore = "no-store"

// header sets the headers common to all responses.
func (c *call) header() {
	c.setNumber("Trivet-Revision", c.shownRevision())
	c.set("Trivet-Node", c.srv.node.ID())
	c.set("Trivet-Cluster", c.srv.node.ClusterID())
	if c.cacheable {
		c.set("Cache-Control", "no-cache")
	} else {
		c.set("Cache-Control", noStore)
	}
	if ids := c.srv.node.RecoveredFrom(); len(ids) > 0 {
		c.set("Trivet-Recovered-From", strings.Join(ids, ", "))
	}
	if c.fresh {
		c.setFreshness()
	}
}

// set sets a response header. It must be called before writeHead, with a name in canonical form.
func (c *call) set(name, value string) {
	for i := range c.fields {
		if c.fields[i].Name == name {
			c.fields[i].Value = value
			return
		}
	}
	if c.fields == nil {
		c.fields = c.room[:0]
	}
	c.fields = append(c.fields, listen.Field{Name: name, Value: value})
}

// unset removes a header field that was set.
func (c *call) unset(name string) {
	c.fields = slices.DeleteFunc(c.fields, func(f listen.Field) bool { return f.Name == name })
}

func (c *call) setNumber(name string, n uint64) { c.set(name, strconv.FormatUint(n, 10)) }

// shownRevision returns the value of Trivet-Revision.
func (c *call) shownRevision() uint64 {
	if c.revision == 0 {
		c.revision = c.srv.node.Store().Revision()
	}
	return c.revision
}

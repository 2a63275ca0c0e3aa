package client

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestForwardedRequestKeepsItsOriginalPathAndQuery(t *testing.T) {
	for _, c := range []struct{ name, sent, want string }{
		{"a path in its own spelling", "/api/a%2Fb|c?d=1;e", "/api/a%2Fb|c?d=1;e"},
		{"two slashes", "//a?b", "//a?b"},
		{"a whole URL", "http://shop.test/a?b", "/a?b"},
		{"spaces over HTTP/2, split as ServeMux splits them", "/a%2Fb c?d e", "/a/b%20c?d%20e"},
		{"CONNECT to a name", "shop.test:443", "/own"},
		{"CONNECT to an address", "127.0.0.1:443", "/own"},
		{"not a server's request", "", "/own"},
	} {
		r := &http.Request{RequestURI: c.sent, URL: &url.URL{Path: "/own"}}
		target := targetAsSent(r)
		assert.Equal(t, c.want, target.RequestURI(), c.name)
		assert.NotSame(t, r.URL, target, "%s: the forwarding changes it", c.name)
	}
}

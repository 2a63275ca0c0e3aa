package httpapi

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// A proxy may have used the Content-Length of a chunked request. Bytes that it considers part of the body must
// never be served as a request.
func TestAmbiguousFramingClosesTheConnection(t *testing.T) {
	chunked := "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n"
	body := "2;x=y\r\nab\r\n0\r\nA: trailer\r\n\r\n"
	for name, before := range map[string]string{
		"first":                         "",
		"behind a simple request":       head("GET", "/v1/kv/a"),
		"behind one that is not simple": head("GET", "/livez"),
		"behind a body":                 withBody("PUT", "/v1/kv/b", "Content-Length: 7\r\n\r\n", "Expect: 100-continue"),
		"behind chunks":                 chunked + "\r\n" + body,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, atOnce := range []bool{false, true} {
				d := openDoor(t, newSoloNode(), Config{})
				c := d.dial()
				doubtful := chunked + "content-LENGTH: 100\r\n\r\n" + body + head("PUT", "/v1/kv/smuggled")
				if before != "" && !atOnce {
					c.send(before)
					require.False(t, c.receiveFinal(), "the connection ends too early")
				} else {
					doubtful = before + doubtful
				}
				c.send(doubtful)
				for !c.receiveFinal() { // if everything arrived in one read, an earlier response may already close the connection
				}
				c.requireClosed()
				require.Equal(t, 404, d.do("GET", "/v1/kv/smuggled", "").status)
			}
		})
	}
}

// receiveFinal reads a response, skipping 100 Continue, and reports whether the connection closes.
func (c *rawConn) receiveFinal() (ends bool) {
	c.t.Helper()
	for {
		resp, err := http.ReadResponse(c.in, nil)
		require.NoError(c.t, err)
		if resp.StatusCode != http.StatusContinue {
			c.read("GET", resp)
			return resp.Close
		}
	}
}

// Some clients send a stray line break after the body.
func TestBlankLinesBeforeARequestAreIgnored(t *testing.T) {
	for _, path := range []string{"/v1/kv", "/v1/leases"} { // the fast path, and net/http
		d := openDoor(t, newSoloNode(), Config{})
		c := d.dial()
		for _, before := range []string{"", "\r\n", "\n\r\n"} {
			c.send(before + head("GET", path))
			require.Equal(t, 200, c.receive("GET").status)
		}
		c.send("\r\n")
		c.send(head("GET", path))
		require.Equal(t, 200, c.receive("GET").status)
	}
}

// Over HTTP/1.0 a chunked body would be an empty one.
func TestHTTP10BodiesNeedContentLengthAndCannotBeChunked(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	for _, row := range []struct {
		request string
		status  int
	}{
		{"PUT /v1/kv/a HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n", 400},
		{"PUT /v1/kv/a HTTP/1.0\r\nTransfer-Encoding: chunked\r\nContent-Length: 2\r\n\r\n2\r\nab\r\n0\r\n\r\n", 400},
		{"POST /v1/leases HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n", 400},
		{"POST /v1/sessions HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\nd\r\n{\"ttl\":\"12h\"}\r\n0\r\n\r\nGET /livez HTTP/1.0\r\n\r\n", 400},
		// A proxy drops the Transfer-Encoding, and with it the body.
		{"PUT /v1/kv/a HTTP/1.0\r\n\r\n", 400},
		{"PUT /v1/kv/b HTTP/1.0\r\nContent-Length: 0\r\n\r\n", 201},
		{"PUT /v1/kv/b HTTP/1.0\r\nContent-Length: 2\r\n\r\nab", 200},
		{"POST /v1/kv/n?add=1 HTTP/1.0\r\n\r\n", 200},
		{"DELETE /v1/kv/n HTTP/1.0\r\n\r\n", 200},
		{"POST /v1/sessions HTTP/1.0\r\n\r\n", 201},
	} {
		c := d.dial()
		c.send(row.request)
		r := c.receive("PUT")
		require.Equal(t, row.status, r.status, "%q: %s", row.request, r.body)
		if r.status == 400 {
			require.Contains(t, r.requireProblem(t, trivetpb.Code_BAD_REQUEST).Detail, "Content-Length")
		}
		c.requireClosed()
	}
	require.Equal(t, 404, d.do("GET", "/v1/kv/a", "").status)
	require.Equal(t, "ab", d.do("GET", "/v1/kv/b", "").body)
}

// A client that resumes an upload (curl -C) sends only the rest of the value.
func TestUploadsWithContentRangeAreRejected(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	d.node.put(t, "a", "12345678")
	for _, path := range []string{"/v1/kv/a", "/v1/snapshot"} {
		p := d.do("PUT", path, "5678", "Content-Range: bytes 4-7/8").requireProblem(t, trivetpb.Code_BAD_REQUEST)
		require.Contains(t, p.Detail, "Content-Range")
		require.Equal(t, "not_applied", p.Outcome)
	}
	require.Equal(t, "12345678", d.do("GET", "/v1/kv/a", "").body)
}

package httpapi

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// A web page cannot read or write through DNS rebinding. Other clients may use any host name.
func TestDNSRebindingIsRejected(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{AllowedHosts: "other.example, Trivet.Example,"})
	d.node.put(t, "a", "1")
	ask := func(method, path, host string, headers []string) response {
		c := d.dial()
		c.send(method + " " + path + " HTTP/1.1\r\nHost: " + host + "\r\n" + strings.Join(append(headers, "", ""), "\r\n"))
		return c.receive(method)
	}
	browsers := map[string][]string{
		"chrome":                           {"User-Agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36", "Accept-Language: en", "Accept-Encoding: gzip, deflate"},
		"to an address that it trusts":     {"Sec-Fetch-Site: same-origin", "Sec-Fetch-Mode: cors", "User-Agent: x"},
		"a page that changed what it may":  {"User-Agent: Deno/2", "Accept-Language: *", "Accept-Encoding: gzip, deflate"},
		"and asked for a part":             {"User-Agent: Deno/2", "Accept-Language: *", "Accept-Encoding: identity", "Range: bytes=0-"},
		"a page that emptied what it may":  {"User-Agent: ", "Accept-Language: ", "Accept-Encoding: gzip, deflate"},
		"a field that is not simple, too ": {"User-Agent: Mozilla/5.0", "Cookie: a=b"},
	}
	others := map[string][]string{
		"curl":       {"User-Agent: curl/8.5.0", "Accept: */*"},
		"node":       {"Accept: */*", "Accept-Language: *", "Sec-Fetch-Mode: cors", "User-Agent: node", "Accept-Encoding: gzip, deflate"},
		"deno":       {"Accept: */*", "Accept-Language: *", "User-Agent: Deno/1.25.3", "Accept-Encoding: gzip, br"},
		"powershell": {"User-Agent: Mozilla/5.0 (Windows NT; Windows NT 10.0; en-US) WindowsPowerShell/5.1"},
	}
	foreign := []string{"attacker.example", "attacker.example:7071", "127.0.0.1.attacker.example", "localhost.attacker.example", "x-trivet.example", "2130706433.x"}
	own := []string{"127.0.0.1", "10.0.0.1:7071", "[::1]", "[::1]:7071", "localhost", "LocalHost:1", "localhost.", "app.localhost", "trivet.example", "TRIVET.example.:80"}
	for name, headers := range browsers {
		for _, host := range foreign {
			for _, path := range []string{"/v1/kv/a", "/v1/status"} {
				p := ask("GET", path, host, headers).requireProblem(t, trivetpb.Code_PERMISSION_DENIED)
				require.Contains(t, p.Detail, "--allow-host", "%s at %s", name, host)
			}
			// The check applies to each request on a shared connection.
			c := d.dial()
			for _, fields := range [][]string{headers, headers, nil, headers} {
				c.send("GET /v1/kv/a HTTP/1.1\r\nHost: " + host + "\r\n" + strings.Join(append(fields, "", ""), "\r\n"))
				require.Equal(t, fields == nil, c.receive("GET").status == 200)
			}
			require.Equal(t, 200, ask("GET", "/livez", host, headers).status, "%s at %s", name, host)
			ask("DELETE", "/v1/kv/a", host, headers).requireProblem(t, trivetpb.Code_PERMISSION_DENIED)
		}
		for _, host := range own {
			require.Equal(t, 200, ask("GET", "/v1/kv/a", host, headers).status, "%s at %s", name, host)
		}
	}
	for name, headers := range others {
		for _, host := range append(foreign, own...) {
			require.Equal(t, 200, ask("GET", "/v1/kv/a", host, headers).status, "%s at %s", name, host)
		}
	}
}

func TestAllowedHostsRejectsURLsPortsAndWildcards(t *testing.T) {
	for _, name := range []string{"http://a", "a:80", "*.a", "a b"} {
		_, err := New(newSoloNode(), Config{AllowedHosts: name})
		require.ErrorContains(t, err, "AllowedHosts")
	}
}

func BenchmarkCheckHost(b *testing.B) {
	s, err := New(newSoloNode(), Config{})
	require.NoError(b, err)
	r := &http.Request{Host: "127.0.0.1:7071", Header: http.Header{"User-Agent": {"curl/8.5.0"}, "Accept": {"*/*"}}}
	for b.Loop() {
		if s.checkHost(r) != nil {
			b.Fatal()
		}
	}
}

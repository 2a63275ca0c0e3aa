package httpapi

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
)

// Protection against DNS rebinding. Any web site can make its own name resolve to this member's address. The
// browser then treats the member as part of that site, and lets the site's pages read and write it. But the
// browser still sends the site's name as Host. So requests from browsers are served only if Host is an address,
// localhost or a configured name. Other callers may use any name, because proxies often pass on names of their
// own.

// checkHost refuses a request from a browser if its Host may belong to a foreign web site.
func (s *Server) checkHost(r *http.Request) *trivetpb.Problem {
	if !fromBrowser(r.Header) || s.knowsHost(r.Host) {
		return nil
	}
	return &trivetpb.Problem{
		Code: trivetpb.Code_PERMISSION_DENIED,
		Detail: "browser requests are not allowed for the host name " + strictjson.Shown(hostName(r.Host)) +
			", which any website could control: use the member's IP address, or start it with --allow-host and this name",
	}
}

// crossOriginProblem explains a request that failed the check of origins. Over plain HTTP, browsers send no
// Sec-Fetch-Site, so the check compares Origin with Host, which a proxy may have replaced.
func crossOriginProblem(r *http.Request) *trivetpb.Problem {
	detail := "writes from web pages of another origin are refused"
	if r.Header.Get("Sec-Fetch-Site") == "" {
		detail += ": the Origin header " + strictjson.Shown(r.Header.Get("Origin")) + " does not match the Host header " + strictjson.Shown(r.Host) +
			". If a proxy is in front of this member, have it pass on the Host header (in nginx: proxy_set_header Host $http_host), and add that host name to --allow-host"
	}
	return &trivetpb.Problem{Code: trivetpb.Code_PERMISSION_DENIED, Detail: detail}
}

// fromBrowser reports whether a browser may have sent these headers. User-Agent does not count,
// because in some browsers a page can change it. No page can suppress Accept-Language, change
// Accept-Encoding or send a field that begins with Sec-. So these fields tell browsers from other
// callers that send Accept-Language: Node's fetch sends Sec-Fetch-Mode without Sec-Fetch-Site, and
// Deno's accepts br but not deflate.
func fromBrowser(h http.Header) bool {
	if len(h["Sec-Fetch-Site"]) > 0 {
		return true
	}
	if agent := h["User-Agent"]; len(agent) > 0 && strings.Contains(agent[0], "Mozilla/") && !strings.Contains(agent[0], "PowerShell/") {
		return true
	}
	if len(h["Accept-Language"]) == 0 || len(h["Sec-Fetch-Mode"]) > 0 {
		return false
	}
	codings := h.Get("Accept-Encoding")
	return !strings.Contains(codings, "br") || strings.Contains(codings, "deflate")
}

// knowsHost reports whether Host cannot be the name of a foreign web site.
func (s *Server) knowsHost(host string) bool {
	name := hostName(host)
	if name == "" || name == "localhost" || strings.HasSuffix(name, ".localhost") || s.hosts[name] {
		return true // an empty name is safe, because browsers always send Host
	}
	_, err := netip.ParseAddr(name)
	return err == nil
}

// hostName returns the name or address in a Host field, without the port and in lower case.
func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// hostNames parses and checks Config.AllowedHosts, for knowsHost.
func hostNames(names string) (map[string]bool, error) {
	known := map[string]bool{}
	for name := range strings.SplitSeq(names, ",") {
		name = strings.TrimSpace(name)
		if name == "" {
			continue
		}
		if _, err := netip.ParseAddr(name); err == nil {
			continue // IP addresses are always allowed
		}
		if strings.ContainsAny(name, "/*: \t") {
			return nil, fmt.Errorf("httpapi: AllowedHosts: %q is not a host name without a port, such as trivet.example", name)
		}
		known[hostName(name)] = true
	}
	return known, nil
}

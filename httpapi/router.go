package httpapi

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/gorilla/mux"

	"trivet/internal/trivetpb"
)

// waitParam is the query parameter that turns a short request into a long poll.
const waitParam = "wait_revision"

// router finds resources by path. Everything that it knows comes from the route table (routes.go).
//
// Paths are matched as they were sent, still encoded and not cleaned: net/http's ServeMux would redirect
// paths with `//` and `..`, which may be part of a key. Methods are not matched, so that a 405 can list
// those that are allowed.
type router struct {
	all *mux.Router
	// fast and short hold the resources with these flags, in the table's order.
	fast, short []*resource
}

func newRouter(resources []*resource) *router {
	rt := &router{all: mux.NewRouter().UseEncodedPath().SkipClean(true)}
	for _, rs := range resources {
		rs.pattern = parsePattern(rs.path)
		if rs.pattern.wildcard {
			rt.all.PathPrefix(rs.pattern.prefix).Handler(rs)
		} else {
			rt.all.Path(rs.path).Handler(rs)
		}
		if rs.fast {
			rt.fast = append(rt.fast, rs)
		}
		if rs.short {
			rt.short = append(rt.short, rs)
		}
	}
	return rt
}

// ServeHTTP only exists so that mux can find a resource. It is never called: Server.ServeHTTP
// serves the request.
func (rs *resource) ServeHTTP(http.ResponseWriter, *http.Request) {
	panic("httpapi: a resource must be called through its server")
}

// find returns the resource that the request's path names. It asks mux only for the match. If mux
// served the request, it would copy it and its context twice, to pass on variables that are not used here.
func (rt *router) find(r *http.Request) (*resource, *trivetpb.Problem) {
	if rs := firstMatch(rt.fast, r.URL.EscapedPath()); rs != nil {
		return rs, nil // the same result as mux's, without its regular expressions
	}
	var m mux.RouteMatch
	if rt.all.Match(r, &m) && m.MatchErr == nil {
		return m.Handler.(*resource), nil
	}
	return nil, &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Subcode: trivetpb.SubcodeUnknownPath, Detail: "no such path"}
}

// findFast returns the resource of a request target if the fast path can serve it, otherwise nil.
func (rt *router) findFast(target string) *resource {
	path, _, _ := strings.Cut(target, "?")
	rs := firstMatch(rt.fast, path)
	if rs != nil && !rs.pattern.wildcard && strings.Contains(path, "%") {
		return nil // the fast path does not keep the escaped path, which pattern.variable needs
	}
	return rs
}

// isShort predicts call.short from a request target that is not parsed yet.
func (rt *router) isShort(target string) bool {
	path, rawQuery, _ := strings.Cut(target, "?")
	return firstMatch(rt.short, path) != nil && !strings.Contains(rawQuery, waitParam+"=")
}

func firstMatch(resources []*resource, path string) *resource {
	for _, rs := range resources {
		if rs.pattern.matches(path) {
			return rs
		}
	}
	return nil
}

// pattern is a parsed resource.path.
type pattern struct {
	// prefix is the text before the first variable. segments are the variables and literals from there on.
	prefix   string
	segments []string
	// wildcard is set if the only variable matches the rest of the path, which may be empty.
	wildcard bool
}

func parsePattern(path string) pattern {
	i := strings.IndexByte(path, '{')
	if i < 0 {
		return pattern{prefix: path}
	}
	rest := path[i:]
	return pattern{prefix: path[:i], segments: strings.Split(rest, "/"), wildcard: rest == "{key}" || rest == "{name}" || rest == "{file}"}
}

// matches reports whether an escaped path matches.
func (p *pattern) matches(path string) bool {
	path, ok := strings.CutPrefix(path, p.prefix)
	if !ok || p.wildcard {
		return ok
	}
	for i, want := range p.segments {
		segment, rest, more := strings.Cut(path, "/")
		if more != (i < len(p.segments)-1) || segment == "" || want[0] != '{' && segment != want {
			return false
		}
		path = rest
	}
	return path == ""
}

// variable returns the value of a variable such as {id} in a matching URL, decoded once. It returns ""
// if there is no such variable.
func (p *pattern) variable(name string, u *url.URL) string {
	if p.wildcard && name == p.segments[0] {
		return u.Path[len(p.prefix):] // the prefix has no escapes, so it is as long in the decoded path
	}
	path := u.EscapedPath()[len(p.prefix):]
	for _, want := range p.segments {
		segment, rest, _ := strings.Cut(path, "/")
		if want == name {
			text, _ := url.PathUnescape(segment) // EscapedPath is always well formed
			return text
		}
		path = rest
	}
	return ""
}

// pathVariable returns the value of a variable in the request's path: see pattern.variable.
func (c *call) pathVariable(name string) string { return c.resource.pattern.variable(name, c.r.URL) }

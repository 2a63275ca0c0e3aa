package trivettest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Fault describes how a request fails. See Refuse, LoseRequest, LoseAnswer, CutAnswer, Respond and Delay.
type Fault struct {
	kind   faultKind
	status int
	delay  time.Duration
}

type faultKind int

const (
	refuse faultKind = iota + 1
	loseRequest
	loseResponse
	cutResponse
	respond
	delay
)

// Refuse closes existing connections and refuses new ones, so the client knows that nothing was
// sent. Times counts connection attempts, and To does not apply.
func Refuse() Fault { return Fault{kind: refuse} }

// LoseRequest breaks the connection before the member receives the request. The client cannot tell
// whether it was applied.
func LoseRequest() Fault { return Fault{kind: loseRequest} }

// LoseAnswer breaks the connection after the member has handled the request. A write is applied,
// but the client cannot tell. Reads lose their responses too, but do not use up the fault: it stays
// pending for writes until it has hit as many as Times asks for.
func LoseAnswer() Fault { return Fault{kind: loseResponse} }

// CutAnswer is like LoseAnswer, but delivers the beginning of the response.
func CutAnswer() Fault { return Fault{kind: cutResponse} }

// Respond intercepts the request and returns the given status: 429 and 503 imitate an overloaded or
// leaderless member, and any other status imitates a proxy's HTML error page.
func Respond(status int) Fault { return Fault{kind: respond, status: status} }

// Delay delays the request by the given duration.
func Delay(d time.Duration) Fault { return Fault{kind: delay, delay: d} }

// FailOption is an option for Fail: Times or To.
type FailOption func(*rule)

// Times sets the number of requests that fail. Default 1.
func Times(n int) FailOption { return func(r *rule) { r.left = n } }

// To limits a fault to requests with a path prefix and an optional method, such as "/v1/locks/" or "PUT
// /v1/locks/". Most client calls use "POST /v1/batch". By default, a fault matches every path except
// /v1/cluster, /readyz and those that start with /v1/sessions, which the client requests in the background.
func To(requests string) FailOption {
	return func(r *rule) {
		r.path = requests
		if method, path, ok := strings.Cut(requests, " "); ok {
			r.method, r.path = method, path
		}
	}
}

// AnyMember makes Fail apply to whichever member receives the request.
const AnyMember = -1

// Fail injects a fault into the next matching request to the member over a connection from DialContext. If
// several pending faults match, the oldest applies. The returned channel is closed when the fault has been triggered
// as often as Times asks for, which may be before it takes effect. Heal cancels pending faults.
func (c *Cluster) Fail(member int, how Fault, opts ...FailOption) (happened <-chan struct{}) {
	if member != AnyMember {
		_ = c.members[member] // panics if out of range
	}
	r := &rule{member: member, how: how, left: 1, happened: make(chan struct{})}
	for _, opt := range opts {
		opt(r)
	}
	if r.left < 1 {
		panic(fmt.Sprintf("trivettest: Times(%d), it must be 1 or more", r.left))
	}
	if how.kind == loseResponse || how.kind == cutResponse {
		r.writesLeft = r.left
	}
	c.faults.add(r)
	return r.happened
}

// rule is a pending fault and the requests that it matches.
type rule struct {
	member       int
	method, path string
	how          Fault
	// left counts the requests that have yet to fail, and writesLeft the writes. faults.mu guards both.
	left, writesLeft int
	happened         chan struct{}
}

// faults holds a cluster's pending rules and open client connections.
type faults struct {
	mu    sync.Mutex
	rules []*rule
	conns map[*faultyConn]bool
}

func (f *faults) add(r *rule) {
	f.mu.Lock()
	f.rules = append(f.rules, r)
	var cut []*faultyConn
	if r.how.kind == refuse {
		for nc := range f.conns {
			if r.member == AnyMember || r.member == nc.member {
				cut = append(cut, nc)
			}
		}
	}
	f.mu.Unlock()
	for _, nc := range cut {
		nc.forceReset()
	}
}

func (f *faults) clear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rules = nil
}

// awaitsWrite reports whether a pending fault needs to know which requests are writes.
func (f *faults) awaitsWrite() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.rules, func(r *rule) bool { return r.writesLeft > 0 })
}

// take returns the oldest pending fault that matches a request, and uses up one of its occurrences. It returns
// the zero Fault if none matches. An empty method denotes a connection attempt.
func (f *faults) take(member int, method, path string, write bool) Fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, r := range f.rules {
		if !r.matches(member, method, path) || r.left <= 0 && !write {
			continue
		}
		if r.left--; r.left == 0 {
			close(r.happened)
		}
		if write {
			r.writesLeft--
		}
		if r.left <= 0 && r.writesLeft <= 0 {
			f.rules = append(f.rules[:i:i], f.rules[i+1:]...)
		}
		return r.how
	}
	return Fault{}
}

// matches reports whether the rule matches a request.
func (r *rule) matches(member int, method, path string) bool {
	if r.member != AnyMember && r.member != member || (r.how.kind == refuse) != (method == "") {
		return false
	}
	switch {
	case method == "":
		return true
	case r.path == "":
		return path != "/v1/cluster" && path != "/readyz" && !strings.HasPrefix(path, "/v1/sessions")
	}
	return strings.HasPrefix(path, r.path) && (r.method == "" || r.method == method)
}

// dial connects to a member, unless a Refuse fault matches.
func (f *faults) dial(ctx context.Context, member int, connect func() (net.Conn, error)) (net.Conn, error) {
	if f.take(member, "", "", false).kind == refuse {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	nc, err := connect()
	if err != nil {
		return nil, err
	}
	fc := &faultyConn{Conn: nc, faults: f, member: member, closed: make(chan struct{})}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.conns[fc] = true
	return fc, nil
}

// problems holds the problem documents that imitate a member's error responses.
var problems = map[int]string{
	http.StatusTooManyRequests: `{"type":"urn:trivet:problem:overloaded","title":"A queue is full","status":429,` +
		`"detail":"injected by a test","code":"overloaded","outcome":"not_applied","retryable":true}`,
	http.StatusServiceUnavailable: `{"type":"urn:trivet:problem:no_leader","title":"The cluster has no leader","status":503,` +
		`"detail":"injected by a test","code":"no_leader","outcome":"not_applied","retryable":true}`,
}

// response returns the raw HTTP response for a Respond fault.
func (f Fault) response() []byte {
	mediaType, body, more := "text/html", fmt.Sprintf("<html><body>%d %s</body></html>\n", f.status, http.StatusText(f.status)), ""
	if problem, ok := problems[f.status]; ok {
		mediaType, body, more = "application/problem+json", problem+"\n", "Retry-After: 1\r\n"
	}
	return fmt.Appendf(nil, "HTTP/1.1 %d %s\r\nContent-Type: %s\r\n%sContent-Length: %d\r\nConnection: close\r\n\r\n%s",
		f.status, http.StatusText(f.status), mediaType, more, len(body), body)
}

package httpapi

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/fair"
	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// TestLargestHTTPRequestsStayWithinMemoryAndWorkLimits sends the largest documented requests of every route to a member with the
// budgets of 512 MiB. Package etcdapi has the same test for its methods.
//
// Each is first sent while no memory is available. It must then stream its response or wait, but not
// allocate. If it waited, it is sent again and must succeed within what it reserves. A read must also stop once it is
// abandoned (abandoned_test.go).
func TestLargestHTTPRequestsStayWithinMemoryAndWorkLimits(t *testing.T) {
	longtest.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		m := newLimitsMember(t)
		generators := m.generators()
		missing := map[string]bool{}
		paths := openAPIRoot(t).at("paths")
		for path := range paths.fields {
			for method := range paths.at(path).operations() {
				missing[strings.Replace(method, http.MethodHead, http.MethodGet, 1)+" "+path] = true
			}
		}
		for _, g := range generators {
			delete(missing, g.route)
		}
		require.Empty(t, slices.Sorted(maps.Keys(missing)), "routes without a generator in atlimitsroutes_test.go")

		limit := m.srv.responses.Limit()
		for _, g := range generators {
			reads := len(m.node.asked)
			got := m.measure(g, limit)
			assert.LessOrEqual(t, got.allocated, unreservedBytes+bodyFactor*got.bodyBytes+g.garbage, "%s: allocated without a reservation", got.name)
			if got.waited {
				assert.Contains(t, []int{http.StatusOK, http.StatusTooManyRequests, http.StatusGatewayTimeout}, got.status, got.name)
				got = m.measure(g, 0)
				assert.False(t, got.waited, "%s: waited for memory on an idle member", got.name)
			}
			assert.Less(t, got.status, 400, "%s: %s", got.name, got.first)
			assert.LessOrEqual(t, got.entryWork, max(g.entries, 1)*store.EntryWork, "%s: work of one entry", got.name)
			t.Logf("%s: %d bytes, %.1f entries of work", got.name, got.bytes, float64(got.entryWork)/store.EntryWork)
			if len(m.node.asked) > reads && got.entryWork == 0 {
				m.requireAbandonedReadStops(g, got.name)
			}
			require.Zero(t, m.srv.results.Used()+m.srv.responses.Used()+m.srv.held.Used(), "%s: memory was not released", got.name)
		}
	})
}

const (
	// unreservedBytes is what a request may allocate without a reservation, including garbage.
	unreservedBytes = 512 << 10
	// bodyFactor allows for decoding a body, which is reserved by its length.
	bodyFactor = 16
)

// generator makes a request at the limits of a route.
type generator struct {
	// route is a method and a path of the OpenAPI document.
	route string
	// request prepares the store, and returns the target, the body and header lines. It may be called twice.
	request func() []string
	// entries is the work that one entry may do, in units of store.EntryWork, if more than one.
	entries uint64
	// garbage is what the request may allocate in addition, because it does not keep it or runs alone.
	garbage uint64
}

// measurement describes one request. It is also its ResponseWriter.
type measurement struct {
	m      *limitsMember
	name   string
	taken  int64 // the bytes of each budget that the test holds
	header http.Header
	// exempt is set if the response needs no reservation.
	exempt bool

	status, bytes int
	first         string
	waited        bool
	// allocated excludes what the state machine allocates.
	allocated, bodyBytes, entryWork uint64
}

func allocatedBytes() uint64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.TotalAlloc
}

// measure sends a request while the test holds taken bytes of each budget.
func (m *limitsMember) measure(g generator, taken int64) *measurement {
	method, path, _ := strings.Cut(g.route, " ")
	parts := g.request()
	r := limitsRequest(method, parts...)
	rs, p := m.srv.router.find(r)
	require.Nil(m.t, p, g.route)
	require.Equal(m.t, path, rs.path, "the generator's request has another route")
	got := &measurement{m: m, name: method + " " + parts[0][:min(len(parts[0]), 70)], taken: taken, exempt: rs.alwaysServed, header: http.Header{}, bodyBytes: uint64(r.ContentLength)}
	for _, budget := range []*fair.Budget{m.srv.results, m.srv.responses} {
		require.True(m.t, budget.Take("", taken))
		defer budget.Release("", taken)
	}
	var applying uint64
	m.node.onPropose = func(_ context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
		before := allocatedBytes()
		defer func() { applying += allocatedBytes() - before }()
		results, err := m.node.apply(commands, nil)
		got.entryWork = max(got.entryWork, m.node.data.Work())
		got.checkResults(results)
		return results, err
	}
	defer func() { m.node.onPropose = nil }()
	before, began := allocatedBytes(), time.Now()
	func() {
		defer func() {
			if cause := recover(); cause != nil {
				require.Equal(m.t, http.ErrAbortHandler, cause)
			}
		}()
		(&call{srv: m.srv, w: got, r: r}).serve()
	}()
	got.allocated, got.waited = allocatedBytes()-before-applying, time.Since(began) >= request.DefaultTimeout
	return got
}

func limitsRequest(method string, parts ...string) *http.Request {
	parts = append(parts, "")
	r := httptest.NewRequest(method, "http://localhost"+parts[0], strings.NewReader(parts[1]))
	for _, line := range parts[2:] {
		if name, value, ok := strings.Cut(line, ": "); ok {
			r.Header.Add(name, value)
		}
	}
	return r
}

// checkResults checks that the items of a write's results were reserved before every member built them.
func (got *measurement) checkResults(results []*trivetpb.Result) {
	const leastItemBytes = 128
	var count func(results []*trivetpb.Result) (items int)
	count = func(results []*trivetpb.Result) (items int) {
		for _, r := range results {
			items += len(r.GetRange().GetItems()) + len(r.GetDelete().GetPrev()) + count(r.GetTxn().GetResults())
		}
		return items
	}
	srv := got.m.srv
	assert.LessOrEqual(got.m.t, min(int64(count(results))*leastItemBytes, srv.maxResultBytes()), max(srv.results.Used()-got.taken, freeResponseBytes),
		"%s: results without a reservation", got.name)
}

func (got *measurement) Header() http.Header    { return got.header }
func (got *measurement) WriteHeader(status int) { got.status = status }

func (got *measurement) Write(p []byte) (int, error) {
	if got.bytes == 0 {
		got.first = string(p[:min(len(p), 300)])
	}
	got.bytes += len(p)
	reserved := got.m.srv.responses.Used() - got.taken
	if !got.exempt && got.header.Get("Content-Type") != media.OctetStream && int64(len(p)) > max(reserved, freeResponseBytes) { // raw values are not copied
		got.m.t.Errorf("%s: a slow client would hold %d bytes, with %d reserved", got.name, len(p), reserved)
		got.exempt = true // report only the first violation
	}
	return len(p), nil
}

package httpapi

import (
	"fmt"

	"trivet/internal/access"
	"trivet/internal/fair"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// budgets are the server's bounded resources, charged to token names. A request waits for the budgets results
// and responses. If any other budget is exhausted, the request is normally rejected immediately, because
// queuing it would hide the overload from the client.
type budgets struct {
	// held, results and responses count the bytes of request bodies, of what was read from the store for
	// responses, and of response buffers: see memory.go.
	held, results, responses *fair.Budget
	// inFlight counts requests. Long-running ones count elsewhere instead: watches and long polls of a key in
	// watching, waits for a lock or a drain in lockWaits, waits for a job in receiving, and long polls of the
	// log in logs.
	inFlight, watching, lockWaits, receiving *fair.Budget
	// connections counts the connections that have presented a token. streams and anonymousStreams limit HTTP/2
	// streams; see serveStream. Streams without a valid token share a quarter of MaxHeldBytes.
	connections, streams, anonymousStreams *fair.Budget
	// Each of these counts the requests in flight for one expensive endpoint.
	activities, snapshots, restores, logs, scrapes *fair.Budget
}

// maxQueueWaits is the budget for waiting receives. With the budget's reserve of another quarter, it equals the
// store's limit.
const maxQueueWaits = store.MaxQueueWaiters * 4 / 5

func newBudgets(cfg Config) budgets {
	slots := int64(cfg.MaxRequests + cfg.MaxWatchers + cfg.MaxLockWaits + maxQueueWaits)
	return budgets{
		held:             fair.NewBudget("http_request_bytes", cfg.MaxHeldBytes),
		results:          fair.NewBudget("http_result_bytes", cfg.MaxResponseBytes),
		responses:        fair.NewBudget("http_response_bytes", cfg.MaxResponseBytes),
		inFlight:         fair.NewBudget("http_requests", int64(cfg.MaxRequests)),
		watching:         fair.NewBudget("http_watches", int64(cfg.MaxWatchers)),
		lockWaits:        fair.NewBudget("http_lock_waits", int64(cfg.MaxLockWaits)),
		receiving:        fair.NewBudget("http_queue_waits", maxQueueWaits),
		connections:      fair.NewBudget("http_connections", int64(cfg.MaxConns)),
		streams:          fair.NewBudget("http_streams", slots+maxStreams),
		anonymousStreams: fair.NewBudget("http_anonymous_bytes", max(cfg.MaxHeldBytes/4, 4*int64(streamWindowBytes+cfg.MaxHeaderBytes))),
		activities:       fair.NewBudget("http_activities", maxActivities),
		snapshots:        fair.NewBudget("http_snapshots", maxSnapshots),
		restores:         fair.NewBudget("http_restores", 1),
		logs:             fair.NewBudget("http_logs", maxLogs),
		scrapes:          fair.NewBudget("http_scrapes", maxScrapes),
	}
}

// name returns the token name that the request is charged to. It is fixed once the request is authenticated.
func (c *call) name() string { return access.NameOf(c.caller) }

// admit takes a slot in the budget of requests or watches for an authenticated request.
func (c *call) admit() *trivetpb.Problem {
	slots, what := c.srv.inFlight, refusedRequests
	if c.resource.watch {
		slots, what = c.srv.watching, refusedWatches
	}
	if !slots.Take(c.name(), 1) {
		return c.overloaded(what, "too many concurrent "+string(what)+" on this member")
	}
	c.admitted = slots
	return nil
}

// overloaded counts a request that exceeds a budget, and returns its problem.
func (c *call) overloaded(what refusal, detail string) *trivetpb.Problem {
	c.srv.metrics.http.refused.WithLabelValues(string(what)).Inc()
	if c.caller != nil {
		detail = fmt.Sprintf("%s (token name %q)", detail, c.name())
	}
	return &trivetpb.Problem{Code: trivetpb.Code_OVERLOADED, Detail: detail}
}

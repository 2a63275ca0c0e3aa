package availability

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"trivet/jepsen-lite/service"
)

const (
	burstRequests = 500
	burstDeadline = 10 * time.Second
	// unpooledPerSecond leaves room for random arrivals on one slow core.
	unpooledPerSecond = 300
)

var connectionsColumns = []string{"New connections", "Cold burst of 500", "Served within", "A connection per request, 300 a second"}

// measureConnections checks that HAProxy's protection against overload spares the callers of an idle cluster
// that need many connections.
func measureConnections(ctx context.Context, t *trial) (r row, err error) {
	if err := t.startThrottled(ctx); err != nil {
		return r, err
	}
	at, err := t.startHAProxy(ctx, "http", t.HAProxyConfig)
	if err != nil {
		return r, err
	}
	store := service.HTTP{Transport: &http.Transport{TLSClientConfig: t.callerTLS(), DisableKeepAlives: true}, URL: at, Token: t.config.Token}
	if err := t.settle(ctx, time.Second); err != nil {
		return r, err
	}
	began := time.Now()
	burst := service.Burst(store, burstRequests, burstDeadline).Between(began, time.Now())
	took := time.Since(began)
	r.require("in a cold burst", burst, 100)

	if err := sleep(ctx, service.Grace); err != nil {
		return r, err
	}
	loading, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	unpooled := service.Puts(loading, store, unpooledPerSecond, t.Seed).Between(began, time.Now())
	r.require("with a connection per request", unpooled, 99)
	r.cells = fmt.Sprintf(" %d succeeded | %.1f s | %v |", burst.Succeeded, took.Seconds(), unpooled)
	r.figures = map[string]float64{burstFigure: took.Seconds(), connectionsFigure: min(burst.Percent(), unpooled.Percent())}
	return r, t.crashes()
}

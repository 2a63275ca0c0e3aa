package poolcmd

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"time"

	"trivet/client"
	"trivet/cmd/trivet/internal/haproxy"
)

const (
	// followTTL is how long drains wait for an HAProxy that no longer reports.
	followTTL = 10 * time.Second
	// maxDownReported limits the down instances in a report, which keeps it small when a whole pool is down.
	maxDownReported = 1000
)

// reporter forwards HAProxy's progress to a pool, whose drains wait for it.
type reporter struct {
	pool   *client.Pool
	id     string
	latest chan haproxy.Report // capacity 1; holds the next report to send
	log    *slog.Logger
}

// submit replaces the pending report. It does not block.
func (r *reporter) submit(report haproxy.Report) {
	select {
	case <-r.latest:
	default:
	}
	r.latest <- report
}

func (r *reporter) run(ctx context.Context) {
	var sent haproxy.Report
	var sentAt time.Time
	failing := false
	for {
		var report haproxy.Report
		select {
		case <-ctx.Done():
			return
		case report = <-r.latest:
		}
		if reflect.DeepEqual(report, sent) && time.Since(sentAt) < followTTL/3 {
			continue
		}
		began := time.Now()
		err := r.pool.Follow(ctx, r.id, report.Settled, followTTL, client.WithReport(followerReport(report)))
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			if failing {
				r.log.Info("registered HAProxy with the pool")
			}
			sent, sentAt = report, began
		case failing:
		case errors.Is(err, client.ErrPoolNotFound):
			r.log.Warn("the pool does not exist yet: create it with trivet pool create")
		default:
			r.log.Warn("Trivet is unreachable; leaving HAProxy unchanged", "err", err.Error())
		}
		failing = err != nil
	}
}

func followerReport(r haproxy.Report) client.FollowerReport {
	report := client.FollowerReport{Applied: r.Applied, Busy: r.Busy, Moving: r.Moving}
	for _, id := range slices.Sorted(maps.Keys(r.Down))[:min(len(r.Down), maxDownReported)] {
		report.Down = append(report.Down, client.DownInstance{Instance: id, Reason: r.Down[id]})
	}
	return report
}

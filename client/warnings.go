package client

import (
	"context"
	"log/slog"
	"time"
)

// loggerOrDefault returns the logger for failures and mistakes that no caller would otherwise see.
func (c *Client) loggerOrDefault() *slog.Logger {
	if c.cfg.Logger == noLogger {
		return slog.Default()
	}
	return c.cfg.Logger
}

// warnIfUnitless logs the client's first TTL below a millisecond. Such a TTL is almost certainly a number of
// seconds or milliseconds without its unit. The argument is the caller's value, before roundTTL.
func (c *Client) warnIfUnitless(ttl time.Duration) {
	if ttl > 0 && ttl < time.Millisecond && !c.warnedUnitless.Load() && !c.warnedUnitless.Swap(true) {
		c.loggerOrDefault().Warn("trivet: a TTL below a millisecond is rounded up to one second; a time.Duration counts nanoseconds, so multiply it by a unit such as time.Second",
			"ttl", ttl)
	}
}

// warnOfUnitlessOps calls warnIfUnitless for all operations of a valid transaction.
func (c *Client) warnOfUnitlessOps(t *Txn) {
	for _, ops := range [][]Op{t.then, t.elseOps} {
		for i := range ops {
			if op := &ops[i]; op.kind == opTxn {
				c.warnOfUnitlessOps(op.txn)
			} else if op.params != nil {
				c.warnIfUnitless(op.givenTTL)
			}
		}
	}
}

// skipReportWait limits the time spent on an index report that is fetched only for a warning.
const skipReportWait = 2 * time.Second

// warnIfAllSkipped logs that a ready index has skipped documents and has no entries. The usual cause is a field
// with the wrong type.
func (c *Client) warnIfAllSkipped(ctx context.Context, info IndexInfo) {
	log := c.loggerOrDefault()
	if info.Entries > 0 || info.Skipped == 0 || !log.Enabled(ctx, slog.LevelWarn) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, skipReportWait)
	defer cancel()
	reason := "check IndexField.Type, which defaults to IndexText, and see Client.IndexReport"
	if report, err := c.IndexReport(ctx, info.Name, 1); err == nil && len(report.Skipped) > 0 {
		reason = report.Skipped[0].Reason
	}
	log.Warn("trivet: an index skips documents and has no entries, so its queries find nothing", "index", info.Name, "skipped", info.Skipped, "reason", reason)
}

package backup

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"trivet/internal/atomicfile"
)

// Report holds an Archiver's metrics. Counters start at 0 in each process.
type Report struct {
	// Target is the label of the target. The Archiver leaves it empty, for the Config.Report callback to set.
	Target string
	// Archive is the name of the archive being written.
	Archive string
	// Covered is the time before which every acknowledged write can be restored from that archive; zero if no
	// such time is known yet.
	Covered time.Time
	// Full and Verified are when the newest snapshot and the newest verified snapshot were taken.
	Full, Verified time.Time
	// FullBytes is the size of the newest snapshot.
	FullBytes int64
	// Bytes counts the bytes of the segments and snapshots written, and Failures the failed operations that are
	// retried.
	Bytes, Failures uint64
	// Gaps counts how often the backup could not continue the archived log, usually because the cluster had
	// compacted the entries that it needed.
	Gaps uint64
	// FailedChecks counts the checks that found missing, unreadable, corrupt or inconsistent data.
	FailedChecks uint64
}

// setSnapshots sets the snapshot metrics from a listing, ignoring snapshots that are corrupt or dated in the future.
func (r *Report) setSnapshots(c Contents) {
	r.Full, r.Verified, r.FullBytes = time.Time{}, time.Time{}, 0
	for _, f := range slices.Backward(c.fulls) {
		if inFuture(f.At) || isCorrupt(f, c.checks) {
			continue
		}
		if r.Full.IsZero() {
			r.Full, r.FullBytes = f.At, f.Bytes
		}
		if isVerified(f, c.checks) {
			r.Verified = f.At
			return
		}
	}
}

// update changes the report and publishes it.
func (a *Archiver) update(change func(*Report)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.report
	change(&a.report)
	if a.cfg.Report != nil && a.report != before {
		a.cfg.Report(a.report)
	}
}

// metric exports one field of a Report.
type metric struct {
	name, kind, help string
	value            func(*Report) float64
}

// metrics lists the metrics in output order.
var metrics = []metric{
	{"trivet_backup_covered_timestamp_seconds", "gauge", "Every write acknowledged before this time can be restored.", func(r *Report) float64 { return seconds(r.Covered) }},
	{"trivet_backup_last_full_timestamp_seconds", "gauge", "When the newest snapshot in the backup was taken.", func(r *Report) float64 { return seconds(r.Full) }},
	{"trivet_backup_last_verified_timestamp_seconds", "gauge", "When the newest verified snapshot was taken.", func(r *Report) float64 { return seconds(r.Verified) }},
	{"trivet_backup_last_full_bytes", "gauge", "Size of the newest snapshot.", func(r *Report) float64 { return float64(r.FullBytes) }},
	{"trivet_backup_written_bytes_total", "counter", "Bytes written to the backup.", func(r *Report) float64 { return float64(r.Bytes) }},
	{"trivet_backup_failures_total", "counter", "Operations on the cluster or the target that failed and were retried.", func(r *Report) float64 { return float64(r.Failures) }},
	{"trivet_backup_gaps_total", "counter", "Times the cluster had compacted log entries that the backup needed.", func(r *Report) float64 { return float64(r.Gaps) }},
	{"trivet_backup_failed_checks_total", "counter", "Checks that found missing, corrupt or inconsistent data.", func(r *Report) float64 { return float64(r.FailedChecks) }},
}

func seconds(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.UnixMilli()) / 1000
}

// labelEscaper has the only escapes that the Prometheus text format allows.
var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// Metrics returns the report in the Prometheus text format.
func (r *Report) Metrics() []byte {
	labels := fmt.Sprintf("archive=%q", r.Archive)
	if r.Target != "" {
		labels += `,target="` + labelEscaper.Replace(strings.ToValidUTF8(r.Target, "\uFFFD")) + `"`
	}
	var b bytes.Buffer
	for _, m := range metrics {
		fmt.Fprintf(&b, "# HELP %s %s\n# TYPE %s %s\n%s{%s} %s\n", m.name, m.help, m.name, m.kind, m.name, labels,
			strings.TrimSuffix(fmt.Sprintf("%.3f", m.value(r)), ".000"))
	}
	return b.Bytes()
}

// WriteMetrics atomically replaces a file with the report's metrics. The textfile collector of node_exporter reads such
// files if their names end in .prom.
func WriteMetrics(path string, r Report) error {
	return atomicfile.Write(path, r.Metrics(), atomicfile.Options{Mode: 0o644}) // the collector runs as another user
}

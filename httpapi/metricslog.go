package httpapi

import "github.com/prometheus/client_golang/prometheus"

// LogDrops counts what a log has dropped because its output was blocked or failing.
type LogDrops interface {
	// Dropped returns the totals. It must not wait for the output.
	Dropped() (lines, auditRecords uint64)
}

// counterFunc distinguishes a prometheus.CounterFunc from a GaugeFunc, which has the same methods.
type counterFunc struct{ prometheus.CounterFunc }

// logMetrics returns the counters of dropped log output. They stay 0 if drops is nil.
func logMetrics(drops LogDrops) []prometheus.Collector {
	counter := func(name, help string, pick func(lines, auditRecords uint64) uint64) prometheus.Collector {
		return counterFunc{prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 {
			if drops == nil {
				return 0
			}
			return float64(pick(drops.Dropped()))
		})}
	}
	return []prometheus.Collector{
		counter("trivet_log_lines_dropped_total", "Log lines dropped because standard error was blocked or failing, excluding audit records.",
			func(lines, _ uint64) uint64 { return lines }),
		counter("trivet_audit_records_dropped_total", "Audit records dropped because standard error was blocked or failing, as was any audit file.",
			func(_, records uint64) uint64 { return records }),
	}
}

package backupcmd

import (
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"trivet/cmd/trivet/internal/backup"
	"trivet/cmd/trivet/internal/cli"
)

// backupMetrics publishes the latest report of backup run in a file, on a port, or both.
type backupMetrics struct {
	file, address string // --metrics-file and --metrics-listen; either may be empty
	latest        atomic.Pointer[backup.Report]
}

// start publishes an empty report for the target with this label, and starts the HTTP server if there is an
// address. report is the callback for backup.Config.Report, and stop stops the server.
func (m *backupMetrics) start(label string, log *slog.Logger) (report func(backup.Report), stop func(), err error) {
	if err := m.publish(backup.Report{Target: label}); err != nil {
		return nil, nil, cli.Failf(cli.ExitUsage, "--metrics-file: %w", err)
	}
	if stop, err = m.serve(log); err != nil {
		return nil, nil, cli.Failf(cli.ExitUsage, "--metrics-listen: %w", err)
	}
	return func(r backup.Report) {
		r.Target = label
		if err := m.publish(r); err != nil {
			log.Error("cannot write the metrics file", "error", err)
		}
	}, stop, nil
}

func (m *backupMetrics) publish(r backup.Report) error {
	m.latest.Store(&r)
	if m.file == "" {
		return nil
	}
	return backup.WriteMetrics(m.file, r)
}

func (m *backupMetrics) serve(log *slog.Logger) (stop func(), err error) {
	if m.address == "" {
		return func() {}, nil
	}
	listener, err := net.Listen("tcp", m.address)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		_, _ = w.Write(m.latest.Load().Metrics()) // the scraper notices a failure
	})
	server := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second, MaxHeaderBytes: 16 << 10}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = server.Serve(listener) // if it ends early, scrapes fail and raise an alert
	}()
	log.Info("serving metrics", "url", "http://"+listener.Addr().String()+"/metrics")
	return func() { server.Close(); <-ended }, nil
}

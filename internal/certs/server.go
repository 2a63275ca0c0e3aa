package certs

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"
)

// Server holds an API certificate that is reloaded when its files change.
type Server struct {
	certPath, keyPath string
	current           atomic.Pointer[tls.Certificate]
	// read holds the files' modification times when current was loaded.
	read [2]time.Time
}

// NewServer reads a certificate and its key. It does not check the dates.
func NewServer(certPath, keyPath string) (*Server, error) {
	s := &Server{certPath: certPath, keyPath: keyPath}
	return s, s.reload(time.Now())
}

// newUnsavedServer is like NewServer, but starts with a certificate that is not in the files.
func newUnsavedServer(certPath, keyPath string, pair tls.Certificate) *Server {
	s := &Server{certPath: certPath, keyPath: keyPath}
	s.read = s.changed()
	s.current.Store(&pair)
	return s
}

// Certificate returns the current certificate.
func (s *Server) Certificate() *tls.Certificate { return s.current.Load() }

// GetCertificate implements tls.Config.GetCertificate.
func (s *Server) GetCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return s.current.Load(), nil
}

// reload reads the certificate and its key from their files, and serves them.
func (s *Server) reload(now time.Time) error {
	changed := s.changed() // taken before the files are read, so that no change goes unnoticed
	pair, err := ReadPair(s.certPath, s.keyPath)
	if err != nil {
		return err
	}
	if err := s.use(pair, now); err != nil {
		return fmt.Errorf("%s: %w", s.certPath, err)
	}
	s.read = changed
	return nil
}

// use serves a certificate until the files change. It refuses to replace a currently valid certificate by one
// that is expired or not yet valid.
func (s *Server) use(pair tls.Certificate, now time.Time) error {
	if old := s.current.Load(); old != nil && CheckDates(old.Leaf, now) == nil {
		if err := CheckDates(pair.Leaf, now); err != nil {
			return err
		}
	}
	s.current.Store(&pair)
	return nil
}

func (s *Server) changed() (times [2]time.Time) {
	for i, path := range []string{s.certPath, s.keyPath} {
		if info, err := os.Stat(path); err == nil {
			times[i] = info.ModTime()
		}
	}
	return times
}

// reloadInterval is the interval at which Follow checks the files.
const reloadInterval = 2 * time.Second

// Follow reloads changed files until ctx is done. If they are invalid, it logs one warning per change, keeps
// the last valid certificate and retries, since chmod, chown or time may fix them.
func (s *Server) Follow(ctx context.Context, log *slog.Logger) {
	look := time.NewTicker(reloadInterval)
	defer look.Stop()
	reported := s.read
	for {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		changed := s.changed()
		if changed == s.read {
			continue
		}
		if err := s.reload(time.Now()); err == nil {
			log.Info("a new certificate is in use", "file", s.certPath, "until", s.Certificate().Leaf.NotAfter.UTC().Format(time.RFC3339))
		} else if changed != reported {
			log.Warn("cannot load the new certificate; keeping the old one", "error", err)
		}
		reported = changed
	}
}

package samples

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/google/pprof/profile"
)

// Servers collects CPU profiles of Trivet's nodes, one of each in each loop. Merged they are what the compiler takes to
// optimise the program for (https://go.dev/doc/pgo). Its methods are called by one goroutine at a time.
type Servers struct {
	ctx     context.Context // of its requests
	seconds int

	addresses []string
	running   sync.WaitGroup
	measuring bool

	mu       sync.Mutex
	profiles []*profile.Profile
	failed   error
}

// NewServers returns what collects profiles until ctx ends, each as long as a loop is measured.
func NewServers(ctx context.Context, measured time.Duration) (*Servers, error) {
	if measured < time.Second {
		return nil, errors.New("a profile takes a second at least: measure longer")
	}
	return &Servers{ctx: ctx, seconds: int(measured / time.Second)}, nil
}

// Of says where the nodes of the next loops have their profiles, as systems.Trivet tells it.
func (s *Servers) Of(addresses []string) { s.addresses = addresses }

// Toggle begins the profiles of a loop, or waits for them.
func (s *Servers) Toggle() {
	if s.measuring = !s.measuring; !s.measuring {
		s.running.Wait()
		return
	}
	for _, address := range s.addresses {
		s.running.Go(func() {
			p, err := s.fetch(address)
			s.mu.Lock()
			defer s.mu.Unlock()
			if err != nil {
				s.failed = errors.Join(s.failed, err)
				return
			}
			s.profiles = append(s.profiles, p)
		})
	}
}

func (s *Servers) fetch(address string) (*profile.Profile, error) {
	url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", address, s.seconds)
	req, err := http.NewRequestWithContext(s.ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		why, _ := io.ReadAll(io.LimitReader(resp.Body, 1000))
		return nil, fmt.Errorf("%s: %s: %s", url, resp.Status, bytes.TrimSpace(why))
	}
	return profile.Parse(resp.Body)
}

// Merge writes all profiles as one to a file. It says nothing of the machine that they are from: the compiler goes by the
// names of functions, and by lines.
func (s *Servers) Merge(file string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed != nil || len(s.profiles) == 0 {
		return errors.Join(errors.New("the profiles of the servers are not complete"), s.failed)
	}
	merged, err := profile.Merge(s.profiles)
	if err != nil {
		return err
	}
	for _, m := range merged.Mapping {
		m.File, m.BuildID = "", ""
	}
	for _, f := range merged.Function {
		f.Filename = ""
	}
	merged.TimeNanos = 0
	out, err := os.Create(file)
	if err != nil {
		return err
	}
	return errors.Join(merged.Write(out), out.Close())
}

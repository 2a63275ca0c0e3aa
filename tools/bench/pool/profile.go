package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/google/pprof/profile"
	"golang.org/x/sync/errgroup"

	"trivet/bench/internal/systems"
)

// A profiler collects CPU profiles of Trivet's members. A nil profiler collects nothing.
type profiler struct {
	mu       sync.Mutex
	profiles []*profile.Profile
}

// start profiles each member for d, in whole seconds.
func (pr *profiler) start(ctx context.Context, p *pool, d time.Duration) (wait func() error) {
	var group errgroup.Group
	if pr != nil && p.name != "before" {
		for _, url := range systems.ProfileURLs(p.cluster) {
			group.Go(func() error { return pr.fetch(ctx, fmt.Sprintf("%s?seconds=%d", url, d/time.Second)) })
		}
	}
	return group.Wait
}

func (pr *profiler) fetch(ctx context.Context, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	p, err := profile.Parse(resp.Body)
	if err != nil {
		return fmt.Errorf("%s: %s: %w", url, resp.Status, err)
	}
	pr.mu.Lock()
	defer pr.mu.Unlock()
	pr.profiles = append(pr.profiles, p)
	return nil
}

// write merges the profiles. It removes this machine's paths, which the compiler does not need.
func (pr *profiler) write(file string) error {
	merged, err := profile.Merge(pr.profiles)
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

package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"strconv"
	"strings"
)

// usage is what n1 holds at the end of a round.
type usage struct{ heapMiB, goroutines, descriptors float64 }

func (u usage) String() string {
	return fmt.Sprintf("%.1f MiB of live heap, %.0f goroutines and %.0f descriptors", u.heapMiB, u.goroutines, u.descriptors)
}

func (c *soak) usage(ctx context.Context) (usage, error) {
	for range 2 { // pooled buffers survive one collection
		res, err := c.get(ctx, "http://"+c.members[0].Spare(0)+"/debug/pprof/heap?gc=1")
		if err != nil {
			return usage{}, err
		}
		res.Body.Close()
	}
	m, err := c.metrics(ctx, 0)
	u := usage{m["go_memstats_heap_alloc_bytes"] / (1 << 20), m["go_goroutines"], m["process_open_fds"]}
	if err == nil && min(u.heapMiB, u.goroutines, u.descriptors) == 0 {
		return u, fmt.Errorf("a metric is missing: %v", u)
	}
	return u, err
}

// metrics returns those of a member.
func (c *soak) metrics(ctx context.Context, member int) (map[string]float64, error) {
	res, err := c.get(ctx, c.members[member].URL()+"/metrics")
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	all, lines := map[string]float64{}, bufio.NewScanner(res.Body)
	for lines.Scan() {
		name, text, _ := strings.Cut(lines.Text(), " ")
		if value, err := strconv.ParseFloat(text, 64); err == nil {
			all[name] = value
		}
	}
	return all, lines.Err()
}

// checkGrowth fails if all of the last three rounds exceed all of the three after the warm-up round
// by a tenth. Single rounds vary with the member's role and its connections.
func checkGrowth(rounds []usage) error {
	if len(rounds) < 7 {
		log.Print("skipped: the leak check needs seven rounds")
		return nil
	}
	for _, of := range []func(usage) float64{
		func(u usage) float64 { return u.heapMiB }, func(u usage) float64 { return u.goroutines }, func(u usage) float64 { return u.descriptors },
	} {
		early, late := rounds[1:4], rounds[len(rounds)-3:]
		if min(of(late[0]), of(late[1]), of(late[2])) > 1.1*max(of(early[0]), of(early[1]), of(early[2])) {
			return fmt.Errorf("n1 has grown from %q to %q", early, late)
		}
	}
	log.Print("ok: no growth in memory, goroutines or descriptors")
	return nil
}

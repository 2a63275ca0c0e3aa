package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"regexp"
	"strconv"
	"time"
)

// step is a part of a run whose peak memory is reported.
type step struct {
	name string
	run  func(context.Context) error
}

// measure runs the steps, and logs the members' peak resident memory in each.
func (c *soak) measure(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		start := time.Now()
		err := s.run(ctx)
		var peaksMiB [3]int
		for i := range peaksMiB {
			peaksMiB[i] = takePeakMiB(c.members[i].Process().PID())
			c.peakMiB = max(c.peakMiB, peaksMiB[i])
		}
		if err != nil {
			return fmt.Errorf("%s, with peaks of %v MiB: %w", s.name, peaksMiB, err)
		}
		log.Printf("ok: %s, in %v, with peaks of %v MiB", s.name, time.Since(start).Round(time.Second), peaksMiB)
	}
	return nil
}

// takePeakMiB returns a process's peak resident memory since the last call, or 0 if it has exited.
func takePeakMiB(pid int) int {
	kiB, _ := numberIn(fmt.Sprintf("/proc/%d/status", pid), "VmHWM:")
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0) // otherwise the peak is that of its whole life
	return kiB >> 10
}

// numberIn returns the number after a label in a file of the kernel.
func numberIn(path, label string) (int, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	match := regexp.MustCompile(`(?m)^` + label + `\s+(\d+)`).FindSubmatch(text)
	if match == nil {
		return 0, fmt.Errorf("%s has no %s", path, label)
	}
	return strconv.Atoi(string(match[1]))
}

// checkOOM also notices a member that ran out of memory just before it was to be killed.
func (c *soak) checkOOM() error {
	for i, m := range c.members {
		if kills, err := m.OOMKills(); err != nil {
			return err
		} else if kills > 0 {
			return fmt.Errorf("%s was killed for lack of memory", name(i))
		}
	}
	return nil
}

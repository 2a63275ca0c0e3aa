package main

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// describeMachine describes the hardware, and times the disk of the temporary directory.
func describeMachine() (string, error) {
	var kib float64
	_, err1 := fmt.Sscan(procValue("/proc/meminfo", "MemTotal"), &kib)
	kernel, err2 := os.ReadFile("/proc/sys/kernel/osrelease")
	took, err3 := syncTime()
	return fmt.Sprintf("%d CPUs (%s), %.0f GiB of memory, %.2f ms per sync; Linux %s, %s", runtime.NumCPU(),
		procValue("/proc/cpuinfo", "model name"), kib/(1<<20), milliseconds(took), strings.TrimSpace(string(kernel)), runtime.Version()), errors.Join(err1, err2, err3)
}

// procValue returns the value of a field in a file of /proc.
func procValue(file, name string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(text)) {
		if n, value, found := strings.Cut(line, ":"); found && strings.TrimSpace(n) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// syncTime is the median of what it takes to append 4 KiB to a file and sync them.
func syncTime() (time.Duration, error) {
	f, err := os.CreateTemp("", "trivet-bench")
	if err != nil {
		return 0, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	block := make([]byte, 4096)
	var took []time.Duration
	for range 200 {
		began := time.Now()
		if _, err := f.Write(block); err != nil {
			return 0, err
		}
		if err := syscall.Fdatasync(int(f.Fd())); err != nil {
			return 0, err
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return took[len(took)/2], nil
}

// Package cpushare keeps large requests from taking all of a member's CPU.
//
// Go's scheduler gives every runnable goroutine the same time. With twenty goroutines encoding large responses,
// the one that applies the log gets a twentieth of a CPU, and heartbeats and renewals wait for seconds. So a
// large request accounts for its CPU time in slices. After each slice, it sleeps until all slices used so far
// would have fit into a fixed share of the CPUs. No lock or slot is held between slices, so a request that
// blocks delays no other.
package cpushare

import (
	"runtime"
	"sync"
	"time"
)

const (
	// slice is the CPU time that a request uses before it is charged. Requests that need less never sleep.
	slice = time.Millisecond
	// longest caps the CPU time charged for one measured interval. Meter measures wall time, so an interval may
	// include an unexpected wait.
	longest = 50 * time.Millisecond
)

// cpus is GOMAXPROCS at the start of the process. It is not read later, because the member lowers GOMAXPROCS
// while it is idle.
var cpus = runtime.GOMAXPROCS(0)

// Share is the CPU budget of a member's large requests. It is safe for concurrent use.
type Share struct {
	cpus int
	mu   sync.Mutex
	// paidUntil is when all slices charged so far would have ended, had they run within the share.
	paidUntil time.Time
}

// New returns a Share of half the CPUs, and at least one.
func New() *Share { return &Share{cpus: max(1, cpus/2)} }

// pay charges CPU time that a request has just used, and returns how long the request must sleep.
func (s *Share) pay(now time.Time, used time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if began := now.Add(-used); s.paidUntil.Before(began) {
		s.paidUntil = began
	}
	s.paidUntil = s.paidUntil.Add(used / time.Duration(s.cpus))
	return s.paidUntil.Sub(now)
}

// Meter measures the CPU time of one request. The zero value is stopped. It is not safe for concurrent use.
type Meter struct {
	since time.Time // zero while stopped
	used  time.Duration
}

// Start starts measuring.
func (m *Meter) Start() { m.since = time.Now() }

// Stop ends measuring, before a wait or at the end of the work. If the request has used a slice or more, Stop
// charges it to s and sleeps as required.
func (m *Meter) Stop(s *Share) {
	if m.since.IsZero() {
		return
	}
	now := time.Now()
	m.used, m.since = m.used+min(now.Sub(m.since), longest), time.Time{}
	if m.used >= slice {
		time.Sleep(s.pay(now, m.used))
		m.used = 0
	}
}

// Step is Stop followed by Start. Call it regularly during long work; the first call starts the meter.
func (m *Meter) Step(s *Share) {
	m.Stop(s)
	m.Start()
}

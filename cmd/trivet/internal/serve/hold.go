package serve

import (
	"io"
	"sync"
)

// heldWriter keeps what is written to it until release is called. If a member cannot start, it prints
// a single line with the reason, which earlier log lines would hide.
type heldWriter struct {
	mu   sync.Mutex
	out  io.Writer
	held []byte
	// released is set once output is no longer kept.
	released bool
}

// Write does not keep p itself.
func (h *heldWriter) Write(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.released {
		return h.out.Write(p)
	}
	h.held = append(h.held, p...)
	return len(p), nil
}

// release writes everything that was kept, and writes directly from now on.
func (h *heldWriter) release() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.released = true
	// An error is ignored, because a member should not stop only because it cannot log.
	_, _ = h.out.Write(h.held)
	h.held = nil
}

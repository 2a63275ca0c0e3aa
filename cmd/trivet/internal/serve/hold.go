package serve

import (
	"io"
	"sync"
)

// heldWriter buffers output until release is called. A member that fails to start thus prints only the reason,
// without earlier log lines that would bury it.
type heldWriter struct {
	mu       sync.Mutex
	out      io.Writer
	held     []byte
	released bool
}

// Write implements io.Writer.
func (h *heldWriter) Write(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.released {
		return h.out.Write(p)
	}
	h.held = append(h.held, p...)
	return len(p), nil
}

// release flushes the buffer, and makes later writes go straight to out.
func (h *heldWriter) release() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.released = true
	// An error is ignored, because a member should not stop only because it cannot log.
	_, _ = h.out.Write(h.held)
	h.held = nil
}

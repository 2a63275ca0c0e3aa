package cli

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

// Progress displays a periodically updated status line if the output is a terminal.
type Progress struct {
	w    io.Writer // nil unless the output is a terminal
	what string

	mu    sync.Mutex
	shown time.Time
	wrote bool
}

func NewProgress(w io.Writer, what string) *Progress {
	p := &Progress{what: what}
	if file, ok := w.(*os.File); ok && IsTerminal(file) {
		p.w = file
	}
	return p
}

// Update shows the number of transferred bytes. It can be called concurrently.
func (p *Progress) Update(bytes int64) {
	p.Show("%s %.1f MiB", p.what, float64(bytes)/(1<<20))
}

// Show replaces the status line, at most once per 200 ms. It can be called concurrently.
func (p *Progress) Show(format string, args ...any) {
	if p.w == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.shown) < 200*time.Millisecond {
		return
	}
	p.shown, p.wrote = time.Now(), true
	fmt.Fprintf(p.w, "\r\x1b[K"+format+" ", args...)
}

// End erases the status line.
func (p *Progress) End() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.wrote {
		fmt.Fprint(p.w, "\r\x1b[K")
		p.wrote = false
	}
}

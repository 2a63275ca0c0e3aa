package samples

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// perSecond is how often each processor is sampled. It is no divisor of what else
// happens in rounds of milliseconds.
const perSecond = 999

// Sampler runs perf for one loop after the other. Its methods are called by one
// goroutine at a time.
type Sampler struct {
	ctx     context.Context // of the processes that it starts
	file    string
	running *exec.Cmd
	failed  error // of the loop since the last call of Where
}

// New returns a Sampler that has its file in a folder, until ctx ends. It fails where
// perf may not sample the machine, or is not there.
func New(ctx context.Context, dir string) (*Sampler, error) {
	s := &Sampler{ctx: ctx, file: filepath.Join(dir, "perf.data")}
	if out, err := s.record("true").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("perf record: %w: %s", err, out)
	}
	return s, os.Remove(s.file)
}

// record samples all processors until a command ends, or for ever where there is none.
func (s *Sampler) record(command ...string) *exec.Cmd {
	args := []string{"record", "--quiet", "--all-cpus", "--event", "cpu-clock", "--freq", fmt.Sprint(perSecond), "--call-graph", "fp", "--no-buildid", "--output", s.file}
	perf := exec.CommandContext(s.ctx, "perf", append(args, command...)...)
	perf.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // or it samples for ever
	return perf
}

// Toggle begins to sample, or ends it. perf takes a second to begin: of a shorter loop there
// are no samples. Where it has sampled before, that is forgotten.
func (s *Sampler) Toggle() {
	if s.running != nil {
		s.failed = s.end()
		return
	}
	_ = os.Remove(s.file) // perf keeps it by another name
	s.running = s.record()
	s.running.Stderr = new(bytes.Buffer)
	if s.failed = s.running.Start(); s.failed != nil {
		s.running = nil
	}
}

// Close ends what still samples.
func (s *Sampler) Close() {
	if s.running != nil {
		_ = s.end()
	}
}

// end ends perf, which runs.
func (s *Sampler) end() error {
	perf := s.running
	s.running = nil
	_ = perf.Process.Signal(os.Interrupt) // if it has ended by itself, Wait says how
	err := perf.Wait()
	// It ends by the signal that it was told to end with, once the file is whole.
	var ended *exec.ExitError
	if errors.As(err, &ended) && ended.Sys().(syscall.WaitStatus).Signal() == syscall.SIGINT {
		return nil
	}
	if err != nil {
		return fmt.Errorf("perf record: %w: %s", err, perf.Stderr)
	}
	return nil
}

// Where returns what was worked on between the last two calls of Toggle, and forgets
// it. Without a loop since the last call it is the zero Where. It fails where the loop was
// broken off, so that Toggle was not called a second time; the next Toggle begins anew.
func (s *Sampler) Where() (Where, error) {
	defer os.Remove(s.file)
	if s.running != nil {
		return Where{}, errors.Join(errors.New("the loop was broken off"), s.end())
	}
	if err := s.failed; err != nil {
		s.failed = nil
		return Where{}, err
	}
	if _, err := os.Stat(s.file); errors.Is(err, os.ErrNotExist) {
		return Where{}, nil
	}
	script := exec.CommandContext(s.ctx, "perf", "script", "--input", s.file, "--fields", "comm,ip,sym")
	var stderr bytes.Buffer
	script.Stderr = &stderr
	out, err := script.StdoutPipe()
	if err != nil {
		return Where{}, err
	}
	if err := script.Start(); err != nil {
		return Where{}, err
	}
	w, err := read(out)
	_, _ = io.Copy(io.Discard, out) // it ends when all was read
	if ended := script.Wait(); ended != nil {
		err = errors.Join(err, fmt.Errorf("perf script: %w: %s", ended, &stderr))
	}
	return w, err
}

// Package process runs servers as child processes that cannot outlive the tests.
package process

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// Process is a child process. Its methods are safe for concurrent use.
type Process struct {
	cmd  *exec.Cmd
	log  string
	done chan struct{} // closed when the process has ended and was waited for
}

// Start starts a command, whose output is appended to the file log. It ends
// with this process, however that ends.
func Start(cmd *exec.Cmd, log string) (*Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer out.Close() // the process has its own
	cmd.Stdout, cmd.Stderr = out, out
	// The signal comes when the thread ends that started the process. Go's threads last
	// as long as the process, unless a goroutine that is locked to one ends: none does.
	// A process group of its own keeps Ctrl-C from it, which is for the tests to handle.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{cmd: cmd, log: log, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		_ = cmd.Wait() // how it ended is in its log
	}()
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // fails only for a process that has ended
	<-p.done
}

// Stop sends a signal, and returns an error unless the process exits with status 0 before ctx ends.
func (p *Process) Stop(ctx context.Context, signal os.Signal) error {
	_ = p.cmd.Process.Signal(signal) // fails only for a process that has ended
	select {
	case <-p.done:
	case <-ctx.Done():
		p.Kill()
	}
	if !p.cmd.ProcessState.Success() {
		return fmt.Errorf("stop %s: %v: %s", p.cmd.Path, p.cmd.ProcessState, p.LogTail())
	}
	return nil
}

// Await calls ready until it succeeds. It fails if the process exits or ctx ends first.
func (p *Process) Await(ctx context.Context, ready func() error) error {
	for {
		err := ready()
		if err == nil {
			return nil
		}
		select {
		case <-p.done:
			return fmt.Errorf("%s exited; %s: %s", p.cmd.Path, p.log, p.LogTail())
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready: %w; %s: %s", p.cmd.Path, err, p.log, p.LogTail())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// LogTail returns the end of the log, or the start of a panic in it.
func (p *Process) LogTail() string {
	const most = 2000
	log, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	if i := bytes.Index(log, []byte("panic")); i >= 0 {
		log = log[max(0, i-100):min(len(log), i+most)]
	}
	return string(bytes.TrimSpace(log[max(0, len(log)-most):]))
}

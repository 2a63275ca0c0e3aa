package cluster

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"time"
)

// Process is one run of a program. Its methods are safe for concurrent use.
type Process struct {
	cmd       *exec.Cmd
	log       string
	logOffset int64 // where this run's output starts
	exited    chan struct{}
}

// StartProcess launches cmd, and appends its output to the file log.
func StartProcess(cmd *exec.Cmd, log string) (*Process, error) {
	return startProcess(cmd, log, Launch, func(*Process) {})
}

// startProcess calls onExit before any method reports the exit.
func startProcess(cmd *exec.Cmd, log string, launch func(*exec.Cmd) error, onExit func(*Process)) (*Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer out.Close() // the child has its own descriptor
	p := &Process{cmd: cmd, log: log, exited: make(chan struct{})}
	if p.logOffset, err = out.Seek(0, io.SeekEnd); err != nil {
		return nil, err
	}
	cmd.Stdout, cmd.Stderr = out, out
	if err := launch(cmd); err != nil {
		return nil, err
	}
	go func() {
		_ = cmd.Wait() // the result is in cmd.ProcessState
		onExit(p)
		close(p.exited)
	}()
	return p, nil
}

// Launch starts a process that ends with this one, however this one ends.
// Linux ties that to the thread that made the process, not to the program: so one
// thread makes them all, and lives as long as the program.
func Launch(cmd *exec.Cmd) error {
	launcher.once.Do(func() {
		launcher.requests = make(chan *exec.Cmd)
		launcher.answers = make(chan error)
		go func() {
			runtime.LockOSThread()
			for cmd := range launcher.requests {
				endWithParent(cmd)
				launcher.answers <- cmd.Start()
			}
		}()
	})
	launcher.mu.Lock()
	defer launcher.mu.Unlock()
	launcher.requests <- cmd
	return <-launcher.answers
}

var launcher struct {
	once     sync.Once
	mu       sync.Mutex
	requests chan *exec.Cmd
	answers  chan error
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Running reports whether the process has not exited yet. It is false for nil.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Signal sends a signal. It fails if the process is not running.
func (p *Process) Signal(s os.Signal) error {
	if p == nil {
		return os.ErrProcessDone
	}
	return p.cmd.Process.Signal(s)
}

// Kill sends SIGKILL and waits for the exit. It does nothing for nil.
func (p *Process) Kill() {
	if p != nil {
		_ = p.Signal(os.Kill) // it may have exited
		<-p.exited
	}
}

// Wait waits for the exit and returns the status, which is -1 after a fatal signal.
func (p *Process) Wait(ctx context.Context) (status int, err error) {
	select {
	case <-p.exited:
		return p.cmd.ProcessState.ExitCode(), nil
	case <-ctx.Done():
		return 0, fmt.Errorf("%s has not exited: %w", p.cmd.Path, ctx.Err())
	}
}

// Stop sends a signal, and kills the process once ctx ends. It fails unless the exit status is 0.
func (p *Process) Stop(ctx context.Context, s os.Signal) error {
	_ = p.Signal(s) // it may have exited
	defer context.AfterFunc(ctx, p.Kill)()
	if <-p.exited; !p.cmd.ProcessState.Success() {
		return fmt.Errorf("stopping %s: %v: %s", p.cmd.Path, p.cmd.ProcessState, p.LogTail())
	}
	return nil
}

const pollInterval = 10 * time.Millisecond

// Await calls ready until it succeeds. It fails if the process exits or ctx ends first.
func (p *Process) Await(ctx context.Context, ready func() error) error {
	for {
		running := p.Running() // read first, so that ready sees the final output
		err := ready()
		switch {
		case err == nil:
			return nil
		case !running:
			return fmt.Errorf("%w; %s has exited (%v): %s", err, p.cmd.Path, p.cmd.ProcessState, p.LogTail())
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w; %s: %s", ctx.Err(), err, p.log, p.LogTail())
		case <-time.After(pollInterval):
		}
	}
}

// Output returns what this run, and any later one with the same log, has printed.
func (p *Process) Output() string { return readLog(p.log, p.logOffset) }

// LogTail returns the end of the output, or the start of a panic in it.
func (p *Process) LogTail() string { return excerpt(p.Output(), 2000) }

func readLog(path string, offset int64) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return string(b[min(int(offset), len(b)):])
}

var crash = regexp.MustCompile(`(?m)^(panic|fatal error): `)

func excerpt(log string, maxBytes int) string {
	if at := crash.FindStringIndex(log); at != nil {
		log = log[:min(len(log), at[0]+maxBytes*3/4)]
	}
	return strings.TrimSpace(log[max(0, len(log)-maxBytes):])
}

// Package procgroup starts and stops the processes of a pool on one machine, for examples/pooldemo and
// jepsen-lite/poolcheck.
package procgroup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Group is a set of processes, each with a file for its output.
type Group struct {
	Dir string // of the files

	mu      sync.Mutex
	running []*Process
}

// Run calls f, and then stops the processes that it has started. Their files are kept if f fails.
func (ps *Group) Run(f func() error) (err error) {
	if ps.Dir, err = os.MkdirTemp("", "trivet-pool"); err != nil {
		return err
	}
	defer func() {
		if ps.stop(); err != nil {
			err = fmt.Errorf("%w\nthe output of the processes is in %s", err, ps.Dir)
			return
		}
		os.RemoveAll(ps.Dir)
	}()
	return f()
}

// Process is a program that a Group has started.
type Process struct {
	Name  string
	Cmd   *exec.Cmd
	Log   string
	Ended chan struct{}
}

// Start starts a program. It gets no signal of the terminal.
func (ps *Group) Start(name, program string, args ...string) (*Process, error) {
	p := &Process{Name: name, Log: filepath.Join(ps.Dir, name+".log"), Ended: make(chan struct{})}
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	p.Cmd = exec.Command(program, args...)
	p.Cmd.Stdout, p.Cmd.Stderr = log, log
	p.Cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := p.Cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		p.Cmd.Wait()
		close(p.Ended)
	}()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.running = append(ps.running, p)
	return p, nil
}

// stop ends all of them, the last one first.
func (ps *Group) stop() {
	for _, p := range slices.Backward(ps.running) {
		p.Signal(syscall.SIGTERM)
		select {
		case <-p.Ended:
		case <-time.After(15 * time.Second):
			syscall.Kill(-p.Cmd.Process.Pid, syscall.SIGKILL)
			<-p.Ended
		}
	}
	ps.running = nil
}

// Signal sends s, unless the process has ended.
func (p *Process) Signal(s os.Signal) { p.Cmd.Process.Signal(s) }

// Said waits until the process has printed what matches, and returns it.
func (p *Process) Said(ctx context.Context, pattern string) (match []string, err error) {
	re := regexp.MustCompile("(?m)" + pattern)
	err = p.Until(ctx, func() bool {
		text, _ := os.ReadFile(p.Log)
		match = re.FindStringSubmatch(string(text))
		return match != nil
	})
	return match, err
}

// HasSaid reports whether the process has printed what matches.
func (p *Process) HasSaid(pattern string) bool {
	text, _ := os.ReadFile(p.Log)
	return regexp.MustCompile("(?m)" + pattern).Match(text)
}

// Until waits for something that the process does.
func (p *Process) Until(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-p.Ended:
			text, _ := os.ReadFile(p.Log)
			return fmt.Errorf("%s has ended: %s", p.Name, strings.TrimSpace(string(text)))
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
	return nil
}

// Instance is an instance of the service, under a `trivet pool run` that sees it die.
type Instance struct {
	*Process
	Address string
	Service int // its process id
}

// Start starts the service under a command line of `trivet pool run`.
func (in *Instance) Start(ctx context.Context, ps *Group, name string, poolRun []string, service ...string) (err error) {
	// The shell says which process the service is, and becomes it.
	args := slices.Concat(poolRun[1:], []string{"--", "sh", "-c", `echo "pid $$"; exec "$@"`, "sh"}, service)
	if in.Process, err = ps.Start(name, poolRun[0], args...); err != nil {
		return err
	}
	pid, err := in.Said(ctx, `^pid (\d+)$`)
	if err == nil {
		in.Service, err = strconv.Atoi(pid[1])
	}
	return err
}

// Suspended stops the service's process while f runs.
func (in *Instance) Suspended(f func() error) error {
	if err := syscall.Kill(in.Service, syscall.SIGSTOP); err != nil {
		return err
	}
	defer syscall.Kill(in.Service, syscall.SIGCONT)
	return f()
}

// HAProxy finds HAProxy, which is often where only root looks.
func HAProxy() (string, error) {
	for _, name := range []string{"haproxy", "/usr/sbin/haproxy", "/usr/local/sbin/haproxy"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", errors.New("HAProxy is missing: apt-get install haproxy, brew install haproxy, or https://www.haproxy.org")
}

// Pause waits for d, or until ctx ends.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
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

// processes are all that runs, each with a file for its output.
type processes struct {
	dir string // of the files

	mu      sync.Mutex
	running []*process
}

// run calls f, and then stops the processes that it has started. Their files are kept if f fails.
func (ps *processes) run(f func() error) (err error) {
	if ps.dir, err = os.MkdirTemp("", "pooldemo"); err != nil {
		return err
	}
	defer func() {
		if ps.stop(); err != nil {
			err = fmt.Errorf("%w\nthe output of the processes is in %s", err, ps.dir)
			return
		}
		os.RemoveAll(ps.dir)
	}()
	return f()
}

type process struct {
	name  string
	cmd   *exec.Cmd
	log   string
	ended chan struct{}
}

// start starts a program. It gets no signal of the terminal.
func (ps *processes) start(name, program string, args ...string) (*process, error) {
	p := &process{name: name, log: filepath.Join(ps.dir, name+".log"), ended: make(chan struct{})}
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	p.cmd = exec.Command(program, args...)
	p.cmd.Stdout, p.cmd.Stderr = log, log
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		p.cmd.Wait()
		close(p.ended)
	}()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.running = append(ps.running, p)
	return p, nil
}

// stop ends all of them, the last one first.
func (ps *processes) stop() {
	for i := len(ps.running) - 1; i >= 0; i-- {
		p := ps.running[i]
		p.signal(syscall.SIGTERM)
		select {
		case <-p.ended:
		case <-time.After(15 * time.Second):
			syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
			<-p.ended
		}
	}
	ps.running = nil
}

func (p *process) signal(s os.Signal) { p.cmd.Process.Signal(s) }

// said waits until the process has printed what matches, and returns it.
func (p *process) said(ctx context.Context, pattern string) (match []string, err error) {
	re := regexp.MustCompile("(?m)" + pattern)
	err = p.until(ctx, func() bool {
		text, _ := os.ReadFile(p.log)
		match = re.FindStringSubmatch(string(text))
		return match != nil
	})
	return match, err
}

// hasSaid reports whether the process has printed what matches.
func (p *process) hasSaid(pattern string) bool {
	text, _ := os.ReadFile(p.log)
	return regexp.MustCompile("(?m)" + pattern).Match(text)
}

// until waits for something that the process does.
func (p *process) until(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-p.ended:
			text, _ := os.ReadFile(p.log)
			return fmt.Errorf("%s has ended: %s", p.name, strings.TrimSpace(string(text)))
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
	return nil
}

// instance is an instance of the service, under a `trivet pool run` that sees it die.
type instance struct {
	*process
	address string
	service int // its process id
}

// address returns the nth instance's address. As on real hosts, all have the same port, unless this
// system has only one loopback address.
func (s *story) address(n int) string {
	own := fmt.Sprintf("127.0.%d.%d:%d", n/250, 2+n%250, s.port+20)
	l, err := net.Listen("tcp", own)
	if err != nil {
		return fmt.Sprintf("127.0.0.1:%d", s.port+20+n)
	}
	l.Close()
	return own
}

// instance starts an instance, which is in the pool a moment later.
func (s *story) instance(ctx context.Context) (*instance, error) {
	s.started++
	in := &instance{address: s.address(s.started)}
	err := in.start(ctx, &s.processes, fmt.Sprint("instance-", s.started),
		[]string{filepath.Join(s.bin, "trivet"), "pool", "run", poolName, "--joins", "--address", in.address, "--endpoints", s.endpoints},
		filepath.Join(s.bin, "serviceb"), "--pool", poolName, "--listen", in.address, "--trivet", s.endpoints)
	return in, err
}

// start starts the service under a command line of `trivet pool run`.
func (in *instance) start(ctx context.Context, ps *processes, name string, poolRun []string, service ...string) (err error) {
	// The shell says which process the service is, and becomes it.
	args := slices.Concat(poolRun[1:], []string{"--", "sh", "-c", `echo "pid $$"; exec "$@"`, "sh"}, service)
	if in.process, err = ps.start(name, poolRun[0], args...); err != nil {
		return err
	}
	pid, err := in.said(ctx, `^pid (\d+)$`)
	if err == nil {
		in.service, err = strconv.Atoi(pid[1])
	}
	return err
}

// suspended stops the service's process while f runs.
func (in *instance) suspended(f func() error) error {
	if err := syscall.Kill(in.service, syscall.SIGSTOP); err != nil {
		return err
	}
	defer syscall.Kill(in.service, syscall.SIGCONT)
	return f()
}

// haproxy finds HAProxy, which is often where only root looks.
func haproxy() (string, error) {
	for _, name := range []string{"haproxy", "/usr/sbin/haproxy", "/usr/local/sbin/haproxy"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", errors.New("HAProxy is missing: apt-get install haproxy, brew install haproxy, or https://www.haproxy.org")
}

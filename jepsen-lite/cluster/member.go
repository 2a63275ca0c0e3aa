package cluster

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Member is one member across all its restarts. Its methods are safe for concurrent use. Its fields
// take effect at the next start, and must not be changed concurrently with a method.
type Member struct {
	ID string
	// API and Peer are the HOST:PORT that it listens on, and Advertised is what its peers dial.
	API, Peer, Advertised string
	// Data is the data directory, and Log the file with the output of all runs.
	Data, Log string
	Binary    string
	// Certs is the directory for --certs; empty without TLS.
	Certs string
	// Bootstrap is --initial-cluster or --join with its value, both, or empty.
	Bootstrap []string
	// Args are further flags, none of which may repeat one that the other fields give.
	Args []string
	// Env is added to this process's environment.
	Env []string
	// Command creates each run's command. It defaults to ServeCommand, and may run any other server.
	Command func() *exec.Cmd

	cluster   *Cluster
	firstPort int
	launch    func(*exec.Cmd) error
	cgroup    cgroup // zero without a memory limit

	mu           sync.Mutex
	process      *Process // the latest run; nil before the first
	secured      bool     // that run has TLS
	exitExpected bool     // for that run
	diskFaulty   bool     // excuses the exit of any run
	deaths       []death
}

// death is an unexpected exit.
type death struct {
	at  time.Time
	err error
}

// startTimeout bounds a start: a member checks all of its data first.
const startTimeout = 30 * time.Second

// Spare returns the i-th of 16 more addresses reserved for the member, such as for --etcd or --pprof.
// There are none with Config.Root.
func (m *Member) Spare(i int) string { return loopback(m.firstPort + 3 + i) }

// ServeCommand returns the `trivet serve` that the fields describe.
func (m *Member) ServeCommand() *exec.Cmd {
	args := []string{"serve", "--id", m.ID, "--data", m.Data, "--api", m.API, "--peer", m.Peer}
	if m.Advertised != m.Peer {
		args = append(args, "--advertise-peer", m.Advertised)
	}
	if m.Certs != "" {
		args = append(args, "--certs", m.Certs)
	}
	cmd := exec.Command(m.Binary, slices.Concat(args, m.Bootstrap, m.Args)...)
	cmd.Env = append(os.Environ(), m.Env...)
	return cmd
}

// Spawn starts the member unless it is running, and does not wait for it.
func (m *Member) Spawn() error {
	cmd := m.Command()
	m.cgroup.confine(cmd)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.process.Running() {
		return nil
	}
	p, err := startProcess(cmd, m.Log, m.launch, m.recordExit)
	if err != nil {
		return fmt.Errorf("member %s: %w", m.ID, err)
	}
	m.process, m.secured, m.exitExpected = p, m.Certs != "", false
	return nil
}

func (m *Member) recordExit(p *Process) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.exitExpected || m.diskFaulty {
		return
	}
	err := fmt.Errorf("member %s exited unexpectedly (%v): %s", m.ID, p.cmd.ProcessState, p.LogTail())
	m.deaths = append(m.deaths, death{time.Now(), err})
	if notify := m.cluster.cfg.OnDeath; notify != nil {
		notify(err)
	}
}

// Start is Spawn, but waits until the API port accepts connections.
func (m *Member) Start(ctx context.Context) error {
	if m.Running() {
		return nil
	}
	if err := m.Spawn(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return m.Process().Await(ctx, func() error {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", m.API)
		if err != nil {
			return fmt.Errorf("starting member %s: %w", m.ID, err)
		}
		return conn.Close()
	})
}

// Process returns the latest run, which may have exited, or nil before the first.
func (m *Member) Process() *Process {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.process
}

// Running reports whether the member has a process, even a paused one.
func (m *Member) Running() bool { return m.Process().Running() }

// Kill sends SIGKILL to a running member, and waits for the exit.
func (m *Member) Kill() {
	m.ExpectExit(time.Now())
	m.Process().Kill()
}

// Stop shuts a started member down with SIGTERM. See Process.Stop.
func (m *Member) Stop(ctx context.Context) error {
	m.ExpectExit(time.Now())
	return m.Process().Stop(ctx, syscall.SIGTERM)
}

// ExpectExit excludes the current run's exit, and any since the given time, from Cluster.Deaths.
func (m *Member) ExpectExit(since time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.exitExpected = true
	m.deaths = slices.DeleteFunc(m.deaths, func(d death) bool { return !d.at.Before(since) })
}

func (m *Member) setDiskFaulty(faulty bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.diskFaulty = faulty
}

// URL returns the URL of the API. Its scheme is that of the running process, or else of the next one.
func (m *Member) URL() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if running := m.process.Running(); running && m.secured || !running && m.Certs != "" {
		return "https://" + m.API
	}
	return "http://" + m.API
}

package dev

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/proc"
	"trivet/raftnode"
)

// devNode is one member of the local cluster. Its fields belong to the goroutine of dev (dev.go).
type devNode struct {
	id, url   string
	api, peer string // addresses
	etcd      string // address of etcd's API; empty if the member serves none
	pprof     string // address of its profiles; empty if it serves none
	data, log string // directory, file
	command   []string

	// process is the running process, nil if there is none.
	process   *os.Process
	logOffset int64 // where this process's log begins
	backoff   time.Duration

	// died is when the end of the last process was noticed.
	died time.Time

	// seen is the last response. absent is set if the member was reported as not answering.
	seen   observation
	absent bool
}

// devExit reports the end of a member's process.
type devExit struct {
	node *devNode
	how  string // exit status or signal
}

// start starts the member's process. When the process ends, that is sent to exits.
func (n *devNode) start(s *proc.ChildStarter, program string, exits chan<- devExit) error {
	log, err := os.OpenFile(n.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	if info, err := log.Stat(); err == nil {
		n.logOffset = info.Size()
	}
	cmd := &exec.Cmd{
		Path:        program,
		Args:        n.command,
		Env:         devEnv(os.Environ()),
		Stdout:      log,
		Stderr:      log,
		SysProcAttr: proc.ChildAttr(),
	}
	if err := s.Start(cmd); err != nil {
		return fmt.Errorf("starting %s: %w", n.id, err)
	}
	n.process = cmd.Process
	go func() {
		cmd.Wait() // the error has no more than the state
		exits <- devExit{n, cmd.ProcessState.String()}
	}()
	return nil
}

// signal sends a signal to the member's process, if there is one. If the process has just ended, its
// devExit reports that.
func (n *devNode) signal(s syscall.Signal) {
	if n.process != nil {
		_ = n.process.Signal(s)
	}
}

// ended notes that the member's process has ended.
func (n *devNode) ended() {
	n.process, n.died, n.absent = nil, time.Now(), true
	n.seen = observation{node: n}
}

// wasRemoved reports whether the process has ended because the member is no member of the cluster any more.
func (n *devNode) wasRemoved() bool {
	return strings.Contains(n.lastOutput(), raftnode.ErrRemoved.Error())
}

// lastOutput returns the last line that the member's process has logged.
func (n *devNode) lastOutput() string {
	return strings.TrimPrefix(lastLine(n.log, n.logOffset), "trivet: ")
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_./:=,@%+-]+$`)

// shellLine quotes words so that a shell reads them back unchanged.
func shellLine(words []string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		if quoted[i] = w; !plainWord.MatchString(w) {
			quoted[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}

// devEnv returns the environment for the members. It is dev's own, so that variables such as
// TRIVET_QUOTA reach all members, without the variables that make sense for only one member, and without those
// of certificates: TRIVET_CERTS is usually that of a caller of another cluster.
func devEnv(env []string) []string {
	return slices.DeleteFunc(env, func(v string) bool {
		for _, flag := range []string{"id", "data", "api", "peer", "initial-cluster", "join", "role", "cluster-token", "advertise-api", "advertise-peer", "etcd", "advertise-etcd", "pprof",
			"certs", "tls-cert", "tls-key", "client-ca", "join-token-file"} {
			if strings.HasPrefix(v, cli.EnvName(flag)+"=") {
				return true
			}
		}
		return false
	})
}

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

// devNode is one member of the local cluster. Only the goroutine that runs devFlags.dev modifies its fields.
type devNode struct {
	id, url   string
	api, peer string // addresses of the HTTP API and the peer port
	etcd      string // address of etcd's API; empty if the member serves none
	pprof     string // address for pprof; empty if disabled
	data, log string // paths of the data directory and the log file
	command   []string

	// process is the running process that dev started, or nil. It is nil for a member that the user restarted
	// manually.
	process   *os.Process
	logOffset int64 // where the current process's output starts in the log
	backoff   time.Duration

	// died is when the previous process's exit was observed.
	died time.Time

	// seen is the latest observation. absent is set from when the member exits or is reported as unresponsive
	// until it is reported as back.
	seen   observation
	absent bool
}

// devExit reports the end of a member's process.
type devExit struct {
	node *devNode
	how  string // exit status or signal
}

// start starts the member's process. When the process ends, a devExit is sent to exits.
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
		cmd.Wait() // ProcessState describes any failure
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

// ended records that the member's process has exited.
func (n *devNode) ended() {
	n.process, n.died, n.absent = nil, time.Now(), true
	n.seen = observation{node: n}
}

// wasRemoved reports whether the process exited because the member was removed from the cluster.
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

// devEnv returns the members' environment. Members inherit variables such as TRIVET_QUOTA, but not those for
// their identity, addresses, membership or certificates: TRIVET_CERTS, for example, usually names client
// credentials for another cluster.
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

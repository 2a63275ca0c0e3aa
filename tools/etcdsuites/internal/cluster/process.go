package cluster

import (
	"bytes"
	"os"
	"os/exec"
	"syscall"
)

// process is that of a member.
type process struct {
	cmd  *exec.Cmd
	log  string
	done chan struct{} // closed when the process has ended and was waited for
}

// startProcess starts a member, whose output is appended to the file log. It ends
// with this process, however that ends.
func startProcess(cmd *exec.Cmd, log string) (*process, error) {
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
	p := &process{cmd: cmd, log: log, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		_ = cmd.Wait() // how it ended is in its log
	}()
	return p, nil
}

func (p *process) running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // fails only for a process that has ended
	<-p.done
}

// lastWords is the end of the log, or where it begins to tell of a panic.
func (p *process) lastWords() string {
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

package proc

import (
	"os/exec"
	"runtime"
)

// ChildStarter starts all child processes from one thread, which lives as long as they do. Linux
// kills a child when the thread that started it ends, not only when the process does, and the Go
// runtime ends a thread if its goroutine ends while locked to it.
type ChildStarter struct {
	commands chan *exec.Cmd
	errs     chan error
}

func NewChildStarter() *ChildStarter {
	s := &ChildStarter{commands: make(chan *exec.Cmd), errs: make(chan error)}
	go s.run()
	return s
}

func (s *ChildStarter) run() {
	runtime.LockOSThread()
	if onMainThread() {
		// The runtime never terminates the main thread, so Close would not kill the children. Occupy it, which
		// forces a second goroutine onto another thread.
		defer runtime.UnlockOSThread()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			s.run()
		}()
		<-ended
		return
	}
	// The thread stays locked, so it terminates when this goroutine returns.
	for cmd := range s.commands {
		s.errs <- cmd.Start()
	}
}

func (s *ChildStarter) Start(cmd *exec.Cmd) error {
	s.commands <- cmd
	return <-s.errs
}

// Close terminates the thread. On Linux, that kills the remaining children that were started with ChildAttr.
func (s *ChildStarter) Close() { close(s.commands) }

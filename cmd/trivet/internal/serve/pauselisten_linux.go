package serve

import (
	"errors"
	"fmt"
	"math"
	"net"

	"golang.org/x/sys/unix"
)

// pause stops listening but keeps the address bound. On Linux, shutdown(2) has that effect on a listening
// socket; HAProxy pauses its listeners the same way. If the kernel chose the port, shutdown would release it,
// so such a listener is not paused.
func pause(ln net.Listener, asked string) (pausedListener, error) {
	p := pausedListener{ln.(*net.TCPListener), asked}
	if _, port, _ := net.SplitHostPort(asked); port != portOf(ln) {
		return p, nil
	}
	return p, p.control("shutdown", func(fd int) error { return unix.Shutdown(fd, unix.SHUT_RD) })
}

// resume starts listening again. It fails if another process now listens on the address.
func (p pausedListener) resume() error {
	// The kernel caps the backlog at net.core.somaxconn, which Go's listeners also use. The call is harmless if
	// the listener was not paused.
	err := p.control("listen", func(fd int) error { return unix.Listen(fd, math.MaxUint16) })
	if errors.Is(err, unix.EADDRINUSE) {
		return fmt.Errorf("--api: %s is in use by another process", p.asked)
	}
	return err
}

func (p pausedListener) control(call string, do func(fd int) error) error {
	conn, err := p.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	if err := conn.Control(func(fd uintptr) { failed = do(int(fd)) }); err != nil {
		return err
	}
	if failed != nil {
		return fmt.Errorf("--api: %s: %s: %w", p.asked, call, failed)
	}
	return nil
}

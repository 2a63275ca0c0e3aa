package floor

import (
	"errors"
	"io"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// asyncWriter writes by io_submit(2), and waits for an eventfd as for a socket. So its thread runs other goroutines meanwhile.
// Trivet's log does that by io_uring, which takes more code and is no faster (docs/design/optimizations.md).
type asyncWriter struct {
	file    *os.File
	context uintptr
	done    *os.File
	wait    syscall.RawConn // of done
	request iocb
}

// iocb is the kernel's struct of that name.
type iocb struct {
	_             [2]uint64
	opcode        uint16
	_             uint16
	fd            uint32
	buffer, bytes uint64
	offset        int64
	_             uint64
	flags, done   uint32
}

// ioEvent is struct io_event.
type ioEvent struct {
	_      [2]uint64
	result int64 // bytes written, or an error number below 0
	_      int64
}

const (
	opWrite     = 1 // IOCB_CMD_PWRITE
	flagEventfd = 1 // IOCB_FLAG_RESFD
)

// newAsyncWriter takes the file over, unless it fails.
func newAsyncWriter(file *os.File) (*asyncWriter, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("eventfd", err)
	}
	w := &asyncWriter{
		file: file, done: os.NewFile(uintptr(fd), "eventfd"),
		request: iocb{opcode: opWrite, fd: uint32(file.Fd()), flags: flagEventfd, done: uint32(fd)},
	}
	if w.wait, err = w.done.SyscallConn(); err != nil {
		return nil, errors.Join(err, w.done.Close())
	}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&w.context)), 0); errno != 0 {
		return nil, errors.Join(os.NewSyscallError("io_setup", errno), w.done.Close())
	}
	return w, nil
}

// WriteAt writes mapped memory.
func (w *asyncWriter) WriteAt(b []byte, at int64) (int, error) {
	w.request.buffer, w.request.bytes, w.request.offset = uint64(uintptr(unsafe.Pointer(unsafe.SliceData(b)))), uint64(len(b)), at
	var (
		submitted bool
		errno     syscall.Errno
		event     ioEvent
	)
	// From the first call on, the runtime remembers each time that the eventfd is added to. So it need not be read.
	err := w.wait.Read(func(uintptr) bool {
		if !submitted {
			request := &w.request
			_, _, errno = unix.Syscall(unix.SYS_IO_SUBMIT, w.context, 1, uintptr(unsafe.Pointer(&request)))
			submitted = true
			return errno != 0
		}
		var events uintptr
		events, _, errno = unix.Syscall6(unix.SYS_IO_GETEVENTS, w.context, 0, 1, uintptr(unsafe.Pointer(&event)), 0, 0)
		return events != 0 && errno != unix.EINTR
	})
	switch {
	case err != nil:
	case errno != 0:
		err = errno
	case event.result < 0:
		err = syscall.Errno(-event.result)
	case event.result < int64(len(b)):
		err = io.ErrShortWrite
	default:
		return len(b), nil
	}
	return 0, &os.PathError{Op: "write", Path: w.file.Name(), Err: err}
}

func (w *asyncWriter) Close() error {
	unix.Syscall(unix.SYS_IO_DESTROY, w.context, 0, 0) // which fails only for a wrong context
	return errors.Join(w.done.Close(), w.file.Close())
}

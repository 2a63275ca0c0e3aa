package client

import (
	"errors"
	"io"
	"time"
)

// upload is a body that is too large to hold in memory: each attempt reads it again from its file.
// It has no lock of its own. net/http reads it in another goroutine, but through an h1.Body, whose
// Detach returns it to the attempt.
type upload struct {
	file io.ReadSeeker
	// start is the position of the body in the file, size its length.
	start, size int64
	// progress is called with the number of bytes read. May be nil.
	progress func(int64)

	// n is how many bytes this attempt has read, err the error of reading.
	n   int64
	err error
	// stall ends the attempt if nothing moves.
	stall *time.Timer
}

const (
	// uploadIdle is how long a node may go without accepting more of the body.
	uploadIdle = time.Minute
	// uploadAnswerTimeout is how long a node may take once it has the complete body: the members
	// verify and decode it.
	uploadAnswerTimeout = 5 * time.Minute
)

// errShrunk: the file ended before its size.
var errShrunk = errors.New("file was truncated during the upload")

// rewind begins an attempt.
func (u *upload) rewind() error {
	u.n, u.err = 0, nil
	_, err := u.file.Seek(u.start, io.SeekStart)
	return err
}

// watch calls end if nothing moves for too long, until stop is called.
func (u *upload) watch(end func()) (stop func()) {
	u.stall = time.AfterFunc(uploadIdle, end)
	return func() { u.stall.Stop() }
}

// state returns whether this attempt has read the complete body, and the error of reading.
func (u *upload) state() (whole bool, err error) {
	return u.n == u.size, u.err
}

func (u *upload) Read(p []byte) (int, error) {
	if u.n == u.size {
		return 0, io.EOF
	}
	n, err := u.file.Read(p[:min(int64(len(p)), u.size-u.n)])
	u.n += int64(n)
	if err == io.EOF {
		if err = nil; u.n < u.size {
			err = errShrunk
		}
	}
	if u.err = err; err != nil {
		return n, err
	}
	if u.n == u.size {
		u.stall.Reset(uploadAnswerTimeout + time.Duration(u.size>>30)*time.Minute) // and a minute per GiB
	} else {
		u.stall.Reset(uploadIdle)
	}
	if u.progress != nil {
		u.progress(u.n)
	}
	return n, nil
}

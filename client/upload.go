package client

import (
	"errors"
	"io"
	"time"
)

// upload is a request body that is too large to buffer, so each attempt rereads it from its file. It needs no
// lock: net/http reads it through an h1.Body, whose Detach hands it back to the attempt.
type upload struct {
	file io.ReadSeeker
	// start is the position of the body in the file, size its length.
	start, size int64
	// progress is called with the number of bytes read. May be nil.
	progress func(int64)

	// n is the number of bytes read in this attempt, and err is the read error.
	n   int64
	err error
	// stall cancels the attempt if it makes no progress.
	stall *time.Timer
}

const (
	// uploadIdle is how long a node may go without accepting more of the body.
	uploadIdle = time.Minute
	// uploadResponseTimeout is how long the member may take after receiving the whole body, which the cluster
	// must verify and decode.
	uploadResponseTimeout = 5 * time.Minute
)

// errShrunk means that the file ended before its expected size.
var errShrunk = errors.New("file was truncated during the upload")

// rewind resets the upload for a new attempt.
func (u *upload) rewind() error {
	u.n, u.err = 0, nil
	_, err := u.file.Seek(u.start, io.SeekStart)
	return err
}

// watch calls end if the upload stalls before stop is called.
func (u *upload) watch(end func()) (stop func()) {
	u.stall = time.AfterFunc(uploadIdle, end)
	return func() { u.stall.Stop() }
}

// state reports whether this attempt has read the whole body, and any read error.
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
		u.stall.Reset(uploadResponseTimeout + time.Duration(u.size>>30)*time.Minute) // plus a minute per GiB
	} else {
		u.stall.Reset(uploadIdle)
	}
	if u.progress != nil {
		u.progress(u.n)
	}
	return n, nil
}

package client

import (
	"context"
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
	// stall cancels the attempt if its member stops accepting the body or never responds.
	stall *stallGuard
}

const (
	// uploadIdle is how long a node may go without accepting more of the body.
	uploadIdle = time.Minute
	// uploadResponseTimeout is how long the member may take after receiving the whole body, which the cluster
	// must verify and decode.
	uploadResponseTimeout = 5 * time.Minute
	// uploadDecodePace is the rate in bytes per second at which a slow member decodes the body. Meanwhile it may
	// be too busy to answer health checks, so they begin only after that time.
	uploadDecodePace = 8 << 20
)

// errShrunk means that the file ended before its expected size.
var errShrunk = errors.New("file was truncated during the upload")

// attemptUpload sends r's upload to a member that has just responded. A hung member's socket would accept a small
// body, which would leave the outcome unknown.
func (c *Client) attemptUpload(ctx context.Context, n *node, r *request, timeout time.Duration) *Error {
	if e := c.awaitMember(ctx, n, r, timeout); e != nil {
		return e
	}
	r.upload.stall = &stallGuard{monitor: func(move func()) func() { return c.monitorSnapshot(n, r.tracker.Link().Member(), move) }}
	return c.exchange(ctx, n, r, timeLeft(ctx))
}

// rewind resets the upload for a new attempt.
func (u *upload) rewind() error {
	u.n, u.err = 0, nil
	_, err := u.file.Seek(u.start, io.SeekStart)
	return err
}

// watch calls end if the upload stalls before stop is called.
func (u *upload) watch(end func()) (stop func()) {
	u.stall.abort = func(error) { end() }
	u.stall.wait(stallAfter, uploadIdle)
	return u.stall.done
}

// state reports whether this attempt has read the whole body, and any read error.
func (u *upload) state() (whole bool, err error) {
	return u.n == u.size, u.err
}

func (u *upload) Read(p []byte) (int, error) {
	if u.n == u.size {
		return 0, io.EOF
	}
	u.stall.done()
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
	if u.progress != nil {
		u.progress(u.n)
	}
	if u.n == u.size {
		decoding := time.Duration(u.size/uploadDecodePace) * time.Second
		u.stall.wait(stallAfter+decoding, uploadResponseTimeout+time.Duration(u.size>>30)*time.Minute) // plus a minute per GiB
	} else {
		u.stall.wait(stallAfter, uploadIdle)
	}
	return n, nil
}

package target

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
)

// bucketReader reads an object, and resumes with a range request if the connection breaks.
type bucketReader struct {
	b    *bucket
	ctx  context.Context
	name string

	body io.ReadCloser // nil if there is no connection
	w    *watchdog
	etag string
	// offset is the position of the next byte to read. size is the object's size, negative until it is known.
	// Without a Content-Length, a broken connection can look like the end of the object, so the end counts only
	// once a second response confirms it.
	offset, size int64
	// ended is set if a response of unknown size has ended at offset.
	ended  bool
	failed int // failed attempts since the last byte was read
}

// open requests the object from offset on. It leaves body nil if the service says that nothing follows.
func (r *bucketReader) open() error {
	options := minio.GetObjectOptions{}
	if r.etag != "" { // the remainder must come from the same object
		options.Set("If-Match", `"`+r.etag+`"`)
	}
	if r.offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", r.offset))
	}
	ctx, w := r.b.watch(r.ctx)
	body, info, header, err := r.b.core.Load().GetObject(ctx, r.b.name, r.b.prefix+r.name, options)
	if err != nil {
		err = w.cause(err)
		w.stop()
		if r.size < 0 && r.offset > 0 && minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
			r.size, err = r.offset, nil
		}
		return err
	}
	r.body, r.w, r.etag = body, w, info.ETag
	if header.Get("Content-Range") != "" {
		return nil
	}
	r.size = max(r.size, info.Size)
	for skip := r.offset; skip > 0; { // the service has ignored the range
		n, err := io.CopyN(io.Discard, body, min(skip, 64<<10))
		if skip -= n; err != nil {
			return fmt.Errorf("resuming: %w", err)
		}
		w.progress()
	}
	return nil
}

func (r *bucketReader) Read(p []byte) (int, error) {
	for pause := firstRetry; r.size < 0 || r.offset < r.size; {
		n, err := r.readOnce(p)
		if err == nil {
			return n, nil
		}
		if r.body != nil {
			err = r.w.cause(err)
			r.Close()
		}
		if err == io.EOF && (r.size < 0 || r.offset == r.size) {
			if r.ended {
				r.size = r.offset
			}
			r.ended = true
			continue
		}
		if r.failed++; r.failed >= attempts || r.ctx.Err() != nil {
			// Not wrapped: an unexpected EOF here is a network failure, not a truncated object.
			return 0, fmt.Errorf("%s/%s: the download failed at byte %d: %v", r.b, r.name, r.offset, err)
		}
		select {
		case <-time.After(pause):
		case <-r.ctx.Done():
		}
		pause *= 2
	}
	return 0, io.EOF
}

// readOnce reads from the current response, or from a new one. It returns either bytes or an error.
func (r *bucketReader) readOnce(p []byte) (int, error) {
	if r.body == nil {
		if err := r.open(); err != nil {
			return 0, err
		} else if r.body == nil {
			return 0, io.EOF
		}
	}
	r.w.progress()
	n, err := r.body.Read(p)
	if n == 0 {
		return 0, err
	}
	r.offset, r.failed, r.ended = r.offset+int64(n), 0, false
	return n, nil
}

func (r *bucketReader) Close() error {
	if r.body == nil {
		return nil
	}
	r.w.stop()
	err := r.body.Close()
	r.body = nil
	return err
}

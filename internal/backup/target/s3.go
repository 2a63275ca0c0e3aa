package target

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// bucket keeps objects in a bucket of an S3 service.
//
// Every write says If-None-Match: *, so the service refuses to write over an object. Credentials come from the variables
// and files of AWS. The address at which cloud machines get some is never asked.
type bucket struct {
	core         *minio.Core
	name, prefix string // prefix is empty or ends with '/'
	wait         time.Duration
}

// partBytes is the least size of a part of a large object, one of more than four times that. Each part is read from the
// file as it is sent, and sent again alone if that fails. Tests have smaller ones; S3 takes them from 5 MiB on.
var partBytes int64 = 16 << 20

const (
	// mostParts is less than the 10,000 parts that S3 allows.
	mostParts = 9000
	// attempts is how often one request is sent. Whoever writes backups tries again later by itself.
	attempts = 5
)

// firstRetry is the pause after the first attempt. It doubles with each.
var firstRetry = 200 * time.Millisecond

// newBucket returns the target for BUCKET or BUCKET/PREFIX.
func newBucket(path string, o Options) (*bucket, error) {
	name, prefix, _ := strings.Cut(path, "/")
	if name == "" {
		return nil, errors.New("s3:// needs a bucket: s3://BUCKET or s3://BUCKET/PREFIX")
	}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	endpoint := cmp.Or(o.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com")
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" || strings.Trim(u.Path, "/") != "" {
		return nil, fmt.Errorf("the endpoint %q is no URL such as https://s3.example.com", endpoint)
	}
	from := credentials.NewChainCredentials([]credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}})
	if v, err := from.GetWithContext(nil); err != nil || v.AccessKeyID == "" {
		return nil, errors.New("there are no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE for one in ~/.aws/credentials")
	} else if strings.ContainsAny(v.AccessKeyID+v.SecretAccessKey+v.SessionToken, "\r\n") {
		return nil, errors.New("the credentials for S3 have a line end in them: save the file that sets them with the line ends of Unix")
	}
	lookup := minio.BucketLookupAuto
	if o.PathStyle {
		lookup = minio.BucketLookupPath
	}
	core, err := minio.NewCore(u.Host, &minio.Options{
		Creds: from, Secure: u.Scheme == "https", BucketLookup: lookup,
		// The library would send a body again from the same reader, which the attempt before may still be reading.
		MaxRetries: 1,
		Region:     cmp.Or(o.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), "us-east-1"),
	})
	if err != nil {
		return nil, fmt.Errorf("s3://%s: %w", path, err)
	}
	return &bucket{core: core, name: name, prefix: prefix, wait: cmp.Or(o.Wait, time.Minute)}, nil
}

func (b *bucket) String() string { return strings.TrimSuffix("s3://"+b.name+"/"+b.prefix, "/") }

func (b *bucket) Create(ctx context.Context, name string, r io.ReaderAt, size int64) error {
	err := b.create(ctx, b.prefix+name, r, size)
	if err = b.explain(name, err); errors.Is(err, ErrMissing) {
		return fmt.Errorf("%s: the service refuses a new object as missing, which S3 does not: is the endpoint right?", b)
	}
	return err
}

func (b *bucket) create(ctx context.Context, name string, r io.ReaderAt, size int64) error {
	if size > 4*partBytes {
		return b.createInParts(ctx, name, r, size)
	}
	options := minio.PutObjectOptions{PartSize: uint64(4 * partBytes)}
	options.SetMatchETagExcept("*")
	return b.try(ctx, func(ctx context.Context, w *watchdog) error {
		_, err := b.core.Client.PutObject(ctx, b.name, name, w.reader(r, 0, size), size, options)
		return err
	})
}

// createInParts sends a large object. It does not use PutObject, which has no condition for one with parts.
func (b *bucket) createInParts(ctx context.Context, name string, r io.ReaderAt, size int64) (err error) {
	var id string
	err = b.try(ctx, func(ctx context.Context, _ *watchdog) (err error) {
		id, err = b.core.NewMultipartUpload(ctx, b.name, name, minio.PutObjectOptions{})
		return err
	})
	if err != nil {
		return err
	}
	defer func() {
		if err != nil { // the parts would stay, and cost as much as an object
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
			defer cancel()
			_ = b.core.AbortMultipartUpload(ctx, b.name, name, id)
		}
	}()
	var parts []minio.CompletePart
	each := max(partBytes, size/mostParts+1)
	for from := int64(0); from < size; from += each {
		n := min(each, size-from)
		err := b.try(ctx, func(ctx context.Context, w *watchdog) error {
			part, err := b.core.PutObjectPart(ctx, b.name, name, id, len(parts)+1, w.reader(r, from, n), n, minio.PutObjectPartOptions{})
			if err == nil {
				parts = append(parts, minio.CompletePart{PartNumber: part.PartNumber, ETag: part.ETag})
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	options := minio.PutObjectOptions{}
	options.SetMatchETagExcept("*")
	return b.try(ctx, func(ctx context.Context, _ *watchdog) error {
		_, err := b.core.CompleteMultipartUpload(ctx, b.name, name, id, parts, options)
		return err
	})
}

// try calls send until it succeeds, or fails in a way that another attempt will not mend.
func (b *bucket) try(ctx context.Context, send func(context.Context, *watchdog) error) error {
	for n, pause := 1, firstRetry; ; n, pause = n+1, 2*pause {
		attempt, w := b.watch(ctx)
		err := w.cause(send(attempt, w))
		w.stop()
		if err == nil || n == attempts || ctx.Err() != nil || !momentary(err) {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
}

// momentary reports whether an error may be gone in a moment.
func momentary(err error) bool {
	answer := minio.ToErrorResponse(err)
	switch answer.StatusCode {
	case 0, http.StatusRequestTimeout, http.StatusTooManyRequests: // 0: no answer
		return true
	}
	return answer.StatusCode >= 500 && answer.StatusCode != http.StatusNotImplemented && answer.StatusCode != http.StatusInsufficientStorage
}

func (b *bucket) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	r := &bucketReader{b: b, ctx: ctx, name: name}
	// Now, so that a missing object is an error of Open.
	return r, b.explain(name, b.try(ctx, func(context.Context, *watchdog) error { return r.open() }))
}

func (b *bucket) List(ctx context.Context, prefix, after string) ([]Object, error) {
	options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true}
	if after != "" {
		options.StartAfter = b.prefix + after
	}
	listed, err := b.list(ctx, options)
	found := make([]Object, 0, len(listed))
	for _, o := range listed {
		found = append(found, Object{strings.TrimPrefix(o.Key, b.prefix), o.Size})
	}
	return found, err
}

func (b *bucket) Folders(ctx context.Context) ([]string, error) {
	listed, err := b.list(ctx, minio.ListObjectsOptions{Prefix: b.prefix})
	var names []string
	for _, o := range listed {
		if name, isFolder := strings.CutSuffix(strings.TrimPrefix(o.Key, b.prefix), "/"); isFolder {
			names = append(names, name)
		}
	}
	slices.Sort(names) // the service sorts them with the slash
	return names, err
}

func (b *bucket) list(ctx context.Context, options minio.ListObjectsOptions) (found []minio.ObjectInfo, err error) {
	err = b.try(ctx, func(ctx context.Context, w *watchdog) error {
		found = nil
		for o := range b.core.Client.ListObjects(ctx, b.name, options) {
			if o.Err != nil {
				return o.Err
			}
			w.progress()
			found = append(found, o)
		}
		return ctx.Err()
	})
	return found, b.explain("", err)
}

func (b *bucket) Remove(ctx context.Context, name string) error {
	return b.explain(name, b.try(ctx, func(ctx context.Context, _ *watchdog) error {
		return b.core.Client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
	}))
}

// explain names the object, and says what to do about an error.
func (b *bucket) explain(name string, err error) error {
	if err == nil {
		return nil
	}
	where := b.String()
	if name != "" {
		where += "/" + name
	}
	answer := minio.ToErrorResponse(err)
	todo := ""
	switch {
	case errors.Is(err, context.Canceled):
		return err
	case answer.Code == "PreconditionFailed", answer.StatusCode == http.StatusPreconditionFailed:
		return fmt.Errorf("%s: %w", where, ErrExists)
	case answer.Code == "NoSuchKey":
		return fmt.Errorf("%s: %w", where, ErrMissing)
	case answer.Code == "NoSuchBucket":
		todo = "there is no such bucket: make it, or name another one"
	case answer.StatusCode == http.StatusForbidden:
		todo = "the service refuses the credentials: they need to get, put, list and delete objects in the bucket"
	case answer.Code == "AuthorizationHeaderMalformed", answer.Code == "PermanentRedirect":
		todo = "the bucket is in another region: say --s3-region"
	case answer.StatusCode == http.StatusInsufficientStorage, strings.Contains(answer.Code, "Quota"), strings.Contains(answer.Code, "StorageFull"):
		todo = "there is no space: make room there, or remove old backups (--keep)"
	case answer.StatusCode == http.StatusServiceUnavailable, answer.Code == "SlowDown":
		todo = "the service is overloaded"
	case answer.StatusCode == http.StatusNotImplemented:
		todo = "the service does not know If-None-Match, without which a backup could be written over: use another one"
	case answer.StatusCode == 0:
		todo = "the service cannot be reached, or does not answer as S3 does: is the endpoint right?"
	}
	if todo != "" {
		return fmt.Errorf("%s: %s (%w)", where, todo, err)
	}
	return fmt.Errorf("%s: %w", where, err)
}

// errStalled ends a request that makes no progress.
var errStalled = errors.New("nothing was transferred for too long")

// watchdog ends a request that transfers nothing for too long: a connection may be dead without an error.
type watchdog struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
	wait   time.Duration
}

func (b *bucket) watch(ctx context.Context) (context.Context, *watchdog) {
	w := &watchdog{wait: b.wait}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.timer = time.AfterFunc(w.wait, func() { w.cancel(errStalled) })
	return w.ctx, w
}

func (w *watchdog) stop() {
	w.timer.Stop()
	w.cancel(nil)
}

// cause returns errStalled in the place of an error that comes of it.
func (w *watchdog) cause(err error) error {
	if err != nil && context.Cause(w.ctx) == errStalled {
		return errStalled
	}
	return err
}

// progress says that something was transferred.
func (w *watchdog) progress() { w.timer.Reset(w.wait) }

// reader returns a part of r, whose progress the watchdog sees.
func (w *watchdog) reader(r io.ReaderAt, from, size int64) io.ReadSeeker {
	return &watched{io.NewSectionReader(r, from, size), w}
}

// watched has no ReadAt, which the library would prefer to Read.
type watched struct {
	io.ReadSeeker
	w *watchdog
}

func (r *watched) Read(p []byte) (int, error) {
	r.w.progress()
	return r.ReadSeeker.Read(p)
}

// bucketReader reads an object. If the connection breaks, it goes on from there with another one.
type bucketReader struct {
	b    *bucket
	ctx  context.Context
	name string

	body   io.ReadCloser // nil if there is no connection
	w      *watchdog
	etag   string
	offset int64
	size   int64
	failed int // attempts since the last byte
}

func (r *bucketReader) open() error {
	ctx, w := r.b.watch(r.ctx)
	options := minio.GetObjectOptions{}
	if r.etag != "" { // the rest has to be of the same object
		err := errors.Join(options.SetMatchETag(r.etag), options.SetRange(r.offset, 0))
		if err != nil {
			w.stop()
			return err
		}
	}
	body, info, _, err := r.b.core.GetObject(ctx, r.b.name, r.b.prefix+r.name, options)
	if err != nil {
		err = w.cause(err)
		w.stop()
		return err
	}
	if r.etag == "" {
		r.etag, r.size = info.ETag, info.Size
	}
	r.body, r.w = body, w
	return nil
}

func (r *bucketReader) Read(p []byte) (int, error) {
	for pause := firstRetry; r.offset < r.size; pause *= 2 {
		err := error(nil)
		if r.body == nil {
			err = r.open()
		}
		for err == nil {
			r.w.progress()
			var n int
			if n, err = r.body.Read(p); n > 0 {
				r.offset, r.failed = r.offset+int64(n), 0
				return n, nil
			}
		}
		if r.body != nil {
			err = r.w.cause(err)
			r.Close()
		}
		if r.failed++; r.failed >= attempts || r.ctx.Err() != nil {
			// Not wrapped: an end that comes too early is the connection's, and not damage of the object.
			return 0, fmt.Errorf("%s/%s: reading it broke off at byte %d of %d: %v", r.b, r.name, r.offset, r.size, err)
		}
		select {
		case <-time.After(pause):
		case <-r.ctx.Done():
		}
	}
	return 0, io.EOF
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

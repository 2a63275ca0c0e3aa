package target

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// bucket stores objects in an S3 bucket.
//
// Every write sends If-None-Match: *, so the service refuses to overwrite an object.
type bucket struct {
	core atomic.Pointer[minio.Core]
	// inDefaultRegion, if not nil, replaces core when the service rejects the region of the profile. That region
	// is a preference for all services, and need not be the bucket's.
	inDefaultRegion *minio.Core
	credentials     *credentials.Credentials
	name, prefix    string // prefix is empty or ends with '/'
	wait            time.Duration
}

// partBytes is the minimum size of every part of a multipart upload but the last. Objects over four times as
// large use a multipart upload, whose parts are streamed and retried individually. Tests lower it to S3's
// minimum of 5 MiB.
var partBytes int64 = 16 << 20

const (
	// maxParts limits the parts of a multipart upload. It is below the 10,000 that S3 allows.
	maxParts = 9000
	// attempts limits the tries of a request, the tries of a whole multipart upload, and the consecutive
	// failures of a download.
	attempts = 5
)

// firstRetry is the initial backoff. It doubles after each attempt.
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
	endpoint := cmp.Or(o.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	u, err := parseEndpoint(endpoint)
	if err != nil {
		return nil, err
	}
	p, region := readProfile(), cmp.Or(o.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	from, fromProfile, err := findCredentials(p, cmp.Or(region, regionOf(u), defaultRegion))
	if err != nil {
		return nil, err
	}
	profileRegion := ""
	if !fromProfile && p.named && endpoint == "" && p.endpoint() != "" { // these credentials may belong to another service
		if o.Warn != nil {
			o.Warn(fmt.Sprintf("the endpoint_url of the AWS profile %q is ignored, because the credentials come from elsewhere: pass --s3-endpoint to use it", p.name))
		}
	} else if fromProfile || p.named {
		endpoint, profileRegion = cmp.Or(endpoint, p.endpoint()), p.settings["region"]
		if u, err = parseEndpoint(endpoint); err != nil {
			return nil, fmt.Errorf("%w %q: %w", errProfile, p.name, err)
		}
	}
	region = cmp.Or(region, regionOf(u))
	b := &bucket{credentials: from, name: name, prefix: prefix, wait: cmp.Or(o.Wait, time.Minute)}
	o.Endpoint = endpoint
	core, err := newCore(u, cmp.Or(region, profileRegion, defaultRegion), from, o)
	if err == nil && region == "" && profileRegion != "" {
		b.inDefaultRegion, err = newCore(u, defaultRegion, from, o)
	}
	if err != nil {
		return nil, fmt.Errorf("s3://%s: %w", path, err)
	}
	b.core.Store(core)
	return b, nil
}

const defaultRegion = "us-east-1"

// parseEndpoint parses the URL of a service. The empty string means AWS.
func parseEndpoint(endpoint string) (*url.URL, error) {
	u, err := url.Parse(cmp.Or(endpoint, "https://s3.amazonaws.com"))
	if err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" || strings.Trim(u.Path, "/") != "" {
		return nil, fmt.Errorf("the endpoint %q is not a URL such as https://s3.example.com", endpoint)
	}
	return u, nil
}

// newCore returns a client for u, which is the parsed o.Endpoint.
func newCore(u *url.URL, region string, from *credentials.Credentials, o Options) (*minio.Core, error) {
	lookup := minio.BucketLookupAuto
	if o.PathStyle {
		lookup = minio.BucketLookupPath
	}
	next, err := minio.DefaultTransport(u.Scheme == "https")
	if err != nil {
		return nil, err
	}
	core, err := minio.NewCore(u.Host, &minio.Options{
		Creds: from, Secure: u.Scheme == "https", BucketLookup: lookup, Transport: transport{next},
		// Disable the library's retries: it would reuse the reader, which the previous attempt may still be
		// using.
		MaxRetries: 1,
		Region:     region,
	})
	if err != nil {
		return nil, err
	}
	// The library would replace an AWS endpoint by its dual-stack name, which a VPC endpoint may not cover.
	core.SetS3EnableDualstack(o.Endpoint == "" || strings.Contains(u.Host, "dualstack"))
	return core, nil
}

var awsRegion = regexp.MustCompile(`^[a-z]+(-[a-z]+)+-\d+$`)

// regionOf returns the region in the name of an AWS endpoint, or "".
func regionOf(endpoint *url.URL) string {
	return awsRegion.FindString(s3utils.GetRegionFromURL(*endpoint)) // the library also returns words such as "accelerate"
}

func (b *bucket) String() string { return strings.TrimSuffix("s3://"+b.name+"/"+b.prefix, "/") }

func (b *bucket) Create(ctx context.Context, name string, r io.ReaderAt, size int64) error {
	err := b.create(ctx, b.prefix+name, r, size)
	if err = b.explain(name, err); errors.Is(err, ErrMissing) {
		return fmt.Errorf("%s: the service returned NoSuchKey for an upload: check the endpoint", b)
	}
	return err
}

func (b *bucket) create(ctx context.Context, name string, r io.ReaderAt, size int64) error {
	if size > 4*partBytes {
		for n := 1; ; n++ {
			if err := b.createInParts(ctx, name, r, size); n == attempts || !needsNewUpload(err) {
				return err
			}
		}
	}
	sum, err := contentMD5(r, 0, size)
	if err != nil {
		return err
	}
	// Over plain HTTP, the library's streaming signature would send an empty body without a Content-Length.
	options := minio.PutObjectOptions{DisableContentSha256: size == 0}
	options.SetMatchETagExcept("*")
	return b.try(ctx, func(ctx context.Context, w *watchdog) error {
		_, err := b.core.Load().PutObject(ctx, b.name, name, w.reader(r, 0, size), size, sum, "", options)
		return err
	})
}

// contentMD5 returns the Content-MD5 header for a range of r. With an Object Lock retention period, S3 rejects uploads
// that have no checksum.
func contentMD5(r io.ReaderAt, from, size int64) (string, error) {
	sum := md5.New()
	_, err := io.Copy(sum, io.NewSectionReader(r, from, size))
	return base64.StdEncoding.EncodeToString(sum.Sum(nil)), err
}

// needsNewUpload reports whether a multipart upload must start over. S3 requires that after a conflict. An
// upload also disappears if it was completed but the response was lost; the next upload then finds that the
// object exists.
func needsNewUpload(err error) bool {
	code := minio.ToErrorResponse(err).Code
	return code == "ConditionalRequestConflict" || code == "NoSuchUpload"
}

// createInParts performs a multipart upload. The library's own implementation is not used, because it does not
// make the completion conditional.
func (b *bucket) createInParts(ctx context.Context, name string, r io.ReaderAt, size int64) (err error) {
	var id string
	err = b.try(ctx, func(ctx context.Context, _ *watchdog) (err error) {
		id, err = b.core.Load().NewMultipartUpload(ctx, b.name, name, minio.PutObjectOptions{})
		return err
	})
	if err != nil {
		return err
	}
	defer func() {
		if err != nil { // abandoned parts are billed until the upload is aborted
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
			defer cancel()
			_ = b.core.Load().AbortMultipartUpload(ctx, b.name, name, id)
		}
	}()
	var parts []minio.CompletePart
	each := max(partBytes, size/maxParts+1)
	for from := int64(0); from < size; from += each {
		n := min(each, size-from)
		sum, err := contentMD5(r, from, n)
		if err != nil {
			return err
		}
		err = b.try(ctx, func(ctx context.Context, w *watchdog) error {
			part, err := b.core.Load().PutObjectPart(ctx, b.name, name, id, len(parts)+1, w.reader(r, from, n), n, minio.PutObjectPartOptions{Md5Base64: sum})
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
	var completeErr error
	err = b.try(ctx, func(ctx context.Context, _ *watchdog) error {
		if _, completeErr = b.core.Load().CompleteMultipartUpload(ctx, b.name, name, id, parts, options); needsNewUpload(completeErr) {
			return nil // retrying only this request cannot succeed
		}
		return completeErr
	})
	return cmp.Or(err, completeErr)
}

// try calls send, retrying transient errors.
func (b *bucket) try(ctx context.Context, send func(context.Context, *watchdog) error) error {
	for n, pause := 1, firstRetry; ; n, pause = n+1, 2*pause {
		core := b.core.Load()
		attempt, w := b.watch(ctx)
		err := w.cause(send(attempt, w))
		w.stop()
		if wrongRegion(err) && b.inDefaultRegion != nil && core != b.inDefaultRegion {
			b.core.Store(b.inDefaultRegion)
			return b.try(ctx, send)
		}
		if code := minio.ToErrorResponse(err).Code; code == "ExpiredToken" || code == "TokenRefreshRequired" { // the local clock may be behind
			b.credentials.Expire()
		}
		if err == nil || n == attempts || ctx.Err() != nil || !transient(err) {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
}

// wrongRegion reports whether the service has rejected the region of a request.
func wrongRegion(err error) bool {
	return slices.Contains([]string{"AuthorizationHeaderMalformed", "PermanentRedirect", "InvalidRegion", "InvalidRegionName", "IllegalLocationConstraintException"}, minio.ToErrorResponse(err).Code)
}

// transient reports whether a request that failed with err should be retried.
func transient(err error) bool {
	response := minio.ToErrorResponse(err)
	switch response.Code {
	case "RequestTimeout", "IncompleteBody", "BadDigest", // status 400: the body stalled or was corrupted in transit
		"ExpiredToken", "TokenRefreshRequired", // status 400: the next attempt renews the credentials
		"ConditionalRequestConflict", "OperationAborted": // status 409: a concurrent operation on the same key
		return true
	case "PreconditionFailed": // a multipart completion can report it after status 200
		return false
	}
	switch response.StatusCode {
	case 0, http.StatusRequestTimeout, http.StatusTooManyRequests: // 0: no response
		return true
	case http.StatusOK: // the body was not the expected result
		return true
	}
	return response.StatusCode >= 500 && response.StatusCode != http.StatusNotImplemented && response.StatusCode != http.StatusInsufficientStorage
}

func (b *bucket) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	r := &bucketReader{b: b, ctx: ctx, name: name, size: -1}
	// Connect now, so that Open reports a missing object.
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
		if name := strings.TrimPrefix(o.Key, b.prefix); name > after {
			found = append(found, Object{name, o.Size})
		}
	}
	// Not every service sorts its listings or honors StartAfter.
	slices.SortFunc(found, func(a, b Object) int { return strings.Compare(a.Name, b.Name) })
	return found, err
}

func (b *bucket) Dirs(ctx context.Context) ([]string, error) {
	listed, err := b.list(ctx, minio.ListObjectsOptions{Prefix: b.prefix})
	var names []string
	for _, o := range listed {
		if name, isDir := strings.CutSuffix(strings.TrimPrefix(o.Key, b.prefix), "/"); isDir {
			names = append(names, name)
		}
	}
	slices.Sort(names) // even a sorted listing compares names with their trailing slash
	return slices.Compact(names), err
}

func (b *bucket) list(ctx context.Context, options minio.ListObjectsOptions) (found []minio.ObjectInfo, err error) {
	err = b.try(ctx, func(ctx context.Context, _ *watchdog) error {
		found = nil
		for o := range b.core.Load().Client.ListObjects(ctx, b.name, options) {
			if o.Err != nil {
				return o.Err
			}
			found = append(found, o)
		}
		return ctx.Err()
	})
	return found, b.explain("", err)
}

func (b *bucket) Remove(ctx context.Context, name string) error {
	err := b.explain(name, b.try(ctx, func(ctx context.Context, _ *watchdog) error {
		return b.core.Load().Client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
	}))
	if errors.Is(err, ErrMissing) { // AWS responds with 204, but other services with 404
		return nil
	}
	return err
}

// explain adds the object's location and, if one is known, a remedy to an error. It maps S3 errors to
// ErrExists, ErrMissing and ErrFull, and returns a cancellation unchanged.
func (b *bucket) explain(name string, err error) error {
	if err == nil {
		return nil
	}
	where := b.String()
	if name != "" {
		where += "/" + name
	}
	response := minio.ToErrorResponse(err)
	remedy := ""
	switch {
	case errors.Is(err, context.Canceled):
		return err
	case response.Code == "PreconditionFailed", response.StatusCode == http.StatusPreconditionFailed:
		return fmt.Errorf("%s: %w", where, ErrExists)
	case response.Code == "NoSuchKey":
		return fmt.Errorf("%s: %w", where, ErrMissing)
	case response.StatusCode == http.StatusInsufficientStorage, strings.Contains(response.Code, "Quota"), strings.Contains(response.Code, "StorageFull"):
		return fmt.Errorf("%s: %w", where, full(err))
	case errors.Is(err, errRole), errors.Is(err, errProfile):
	case response.Code == "NoSuchBucket":
		remedy = "the bucket does not exist: create it or choose another"
	case response.Code == "RequestTimeTooSkewed":
		remedy = "this machine's clock differs too much from the service's: correct it"
	case response.Code == "InvalidObjectState":
		remedy = "the object is in an archive storage class: restore it there first"
	case response.Code == "InvalidAccessKeyId":
		remedy = "the service does not know the access key: check its ID and the endpoint"
	case response.Code == "SignatureDoesNotMatch":
		remedy = "the signature is wrong: check the secret access key"
	case response.Code == "AccessDenied":
		remedy = "access denied: the credentials need permission to get, put, list and delete objects in the bucket"
	case wrongRegion(err):
		remedy = "the bucket is in another region: specify --s3-region"
	case response.StatusCode == http.StatusServiceUnavailable, response.Code == "SlowDown":
		remedy = "the service is overloaded"
	case response.StatusCode == http.StatusNotImplemented:
		remedy = "the service does not support If-None-Match, which protects backups from being overwritten"
	case response.StatusCode == 0:
		remedy = "the service is unreachable or not S3-compatible: check the endpoint"
	}
	if remedy != "" {
		return fmt.Errorf("%s: %s (%w)", where, remedy, err)
	}
	return fmt.Errorf("%s: %w", where, err)
}

// errStalled is the error of a request that makes no progress.
var errStalled = errors.New("the transfer stalled")

// watchdog cancels a request that stops transferring data, because a dead connection may never report an error.
type watchdog struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
	wait   time.Duration
}

// watchdogKey is the context key of a request's watchdog.
type watchdogKey struct{}

func (b *bucket) watch(ctx context.Context) (context.Context, *watchdog) {
	w := &watchdog{wait: b.wait}
	w.ctx, w.cancel = context.WithCancelCause(context.WithValue(ctx, watchdogKey{}, w))
	w.timer = time.AfterFunc(w.wait, func() { w.cancel(errStalled) })
	return w.ctx, w
}

func (w *watchdog) stop() {
	w.timer.Stop()
	w.cancel(nil)
}

// cause replaces an error caused by the watchdog with errStalled.
func (w *watchdog) cause(err error) error {
	if err != nil && context.Cause(w.ctx) == errStalled {
		return errStalled
	}
	return err
}

// progress restarts the timeout.
func (w *watchdog) progress() { w.timer.Reset(w.wait) }

// reader returns a range of r whose reads count as progress.
func (w *watchdog) reader(r io.ReaderAt, from, size int64) io.ReadSeeker {
	return &watched{io.NewSectionReader(r, from, size), w}
}

// watched reports each Read to a watchdog. It hides ReadAt, which the library would otherwise use instead.
type watched struct {
	io.ReadSeeker
	w *watchdog
}

func (r *watched) Read(p []byte) (int, error) {
	r.w.progress()
	return r.ReadSeeker.Read(p)
}

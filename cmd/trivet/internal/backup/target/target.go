package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// Target stores objects by name. A name consists of '/'-separated components made of letters, digits, '-', '_'
// and '.'. All methods are safe for concurrent use. Errors from the file system or the S3 service name the
// target.
type Target interface {
	// Create stores size bytes from r. If the object exists, it is left unchanged and the error is ErrExists. After any
	// other error the object is either complete or absent.
	Create(ctx context.Context, name string, r io.ReaderAt, size int64) error
	// Open returns an object's content, which the caller must close. It returns ErrMissing if the object does
	// not exist.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns the objects whose names start with prefix and are greater than after, sorted by name.
	// prefix must be empty or end with '/'.
	List(ctx context.Context, prefix, after string) ([]Object, error)
	// Dirs returns the sorted names of the top-level directories.
	Dirs(ctx context.Context) ([]string, error)
	// Remove removes an object. Removing a missing object succeeds.
	Remove(ctx context.Context, name string) error
	// String returns the target's path or URL.
	String() string
}

// Object is an entry in a listing.
type Object struct {
	Name string
	Size int64
}

var (
	// ErrExists is returned when creating an object that already exists.
	ErrExists = errors.New("object already exists")
	// ErrMissing is returned when opening an object that does not exist.
	ErrMissing = errors.New("no such object")
	// ErrFull is returned when creating an object for which the target has no space or quota.
	ErrFull = errors.New("the target is full")
)

// full returns ErrFull with its cause and remedy.
func full(cause error) error {
	return fmt.Errorf("%w (%w): free some space, or run trivet backup run with a lower --keep", ErrFull, cause)
}

// Options configure access to a bucket. Directories ignore them.
type Options struct {
	// Endpoint is the URL of the S3 service. If empty, it comes from AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or
	// the profile, and defaults to AWS.
	Endpoint string
	// Region is the bucket's region. If empty, it comes from the environment, the endpoint or the profile, and
	// defaults to us-east-1.
	Region string
	// PathStyle forces path-style URLs instead of virtual-hosted-style URLs.
	PathStyle bool
	// Wait limits how long a request may take without any progress; 0 for a minute.
	Wait time.Duration
	// Warn, if set, is called by Open if it ignores the endpoint of a profile.
	Warn func(text string)
}

// Open returns the target for a directory path, file://PATH, s3://BUCKET or s3://BUCKET/PREFIX. It does not
// check that the directory or bucket exists.
func Open(name string, o Options) (Target, error) {
	name = strings.TrimSpace(name)
	scheme, rest, isURL := strings.Cut(name, "://")
	scheme = strings.ToLower(scheme)
	switch {
	case name == "":
		return nil, errors.New("the target is missing: specify a directory or s3://bucket/prefix")
	case !isURL && (strings.HasPrefix(scheme, "s3:") || strings.HasPrefix(scheme, "s3//")):
		return nil, fmt.Errorf("%s: a bucket is named s3://BUCKET/PREFIX; for a directory, write ./%[1]s", name)
	case name == "~" || strings.HasPrefix(name, "~/"):
		return nil, fmt.Errorf("%s: ~ was not expanded by a shell: use the full path", name)
	case !isURL:
		return newDirectory(name), nil
	case scheme == "file":
		return newDirectory(rest), nil
	case scheme == "s3":
		return newBucket(rest, o)
	}
	return nil, fmt.Errorf("%s: the target must be a directory or s3://bucket/prefix", name)
}

package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// Target keeps objects by name. A name has parts of letters, digits, '-', '_' and '.', with '/' between them. All
// methods may be called by several goroutines at once, and return an error that names the target.
type Target interface {
	// Create stores the size bytes of r under a name. The error is ErrExists if there is such an object, which
	// stays as it is. After any other error the object may be there or not, but never a part of it.
	Create(ctx context.Context, name string, r io.ReaderAt, size int64) error
	// Open returns the content of an object, which the caller closes. The error is ErrMissing if there is none.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns the objects whose names begin with prefix, ordered by name, from after on and without that.
	// prefix is empty or ends with '/'.
	List(ctx context.Context, prefix, after string) ([]Object, error)
	// Folders returns the first parts of all names that have several, in order.
	Folders(ctx context.Context) ([]string, error)
	// Remove removes an object. It is no error if there is none.
	Remove(ctx context.Context, name string) error
	// String returns what a user calls the target.
	String() string
}

// Object is one object of a list.
type Object struct {
	Name string
	Size int64
}

var (
	// ErrExists is the error for a name that is taken.
	ErrExists = errors.New("there is such an object already")
	// ErrMissing is the error for an object that does not exist.
	ErrMissing = errors.New("there is no such object")
)

// Options say how to reach a bucket. A folder needs none.
type Options struct {
	// Endpoint is the URL of the S3 service; empty for that of AWS.
	Endpoint string
	// Region is the bucket's region; empty for AWS_REGION, or us-east-1.
	Region string
	// PathStyle has the bucket in the path of URLs also where it would be in the name of the host.
	PathStyle bool
	// Wait limits how long a request may take without any progress; 0 for a minute.
	Wait time.Duration
}

// Open returns the target with this name: a folder, or a bucket as s3://BUCKET or s3://BUCKET/PREFIX. It does not
// check whether it is there.
func Open(name string, o Options) (Target, error) {
	name = strings.TrimSpace(name)
	scheme, rest, isURL := strings.Cut(name, "://")
	scheme = strings.ToLower(scheme)
	switch {
	case name == "":
		return nil, errors.New("a folder is missing, or a bucket such as s3://bucket/prefix")
	case !isURL && (strings.HasPrefix(scheme, "s3:") || strings.HasPrefix(scheme, "s3//")):
		return nil, fmt.Errorf("%s: a bucket is named s3://BUCKET/PREFIX; if this is a folder, write ./%[1]s", name)
	case name == "~" || strings.HasPrefix(name, "~/"):
		return nil, fmt.Errorf("%s: only a shell knows ~, and none has replaced it: give the whole path", name)
	case !isURL:
		return newFolder(name), nil
	case scheme == "file":
		return newFolder(rest), nil
	case scheme == "s3":
		return newBucket(rest, o)
	}
	return nil, fmt.Errorf("%s: backups go to a folder, or to a bucket such as s3://bucket/prefix", name)
}

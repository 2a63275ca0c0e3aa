package target

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/pem"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMain(m *testing.M) {
	firstRetry, partBytes = time.Millisecond, 5<<20
	isolateFromAWS()
	os.Exit(m.Run())
}

// mock implements the part of S3 that this package uses, with fault injection.
type mock struct {
	url     string
	mu      sync.Mutex
	objects map[string][]byte // by bucket and name
	uploads map[string]map[int][]byte
	begun   int // number of multipart uploads started
	// fault may handle a request instead of the mock. It is called without holding mu.
	fault func(w http.ResponseWriter, r *http.Request) (done bool)
}

// newMock starts a mock with a bucket, and returns a target in it.
func newMock(t *testing.T) (*mock, Target) {
	t.Helper()
	m := &mock{objects: map[string][]byte{}, uploads: map[string]map[int][]byte{}}
	// Over TLS, bodies are sent unchanged instead of in signed chunks.
	srv := httptest.NewTLSServer(m)
	t.Cleanup(srv.Close)
	m.url = srv.URL
	ca := filepath.Join(t.TempDir(), "ca.crt")
	require.NoError(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw}), 0o600))
	t.Setenv("SSL_CERT_FILE", ca)
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	to, err := Open("s3://bucket/some/prefix", Options{Endpoint: srv.URL})
	require.NoError(t, err)
	return m, to
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, code)
}

func etag(b []byte) string { return fmt.Sprintf(`"%x"`, md5.Sum(b)) }

func (m *mock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if m.fault == nil || !m.fault(w, r) {
		m.serve(w, r)
	}
}

func (m *mock) serve(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the sender gave up
	}
	name := strings.TrimPrefix(r.URL.Path, "/")
	bucket, _, _ := strings.Cut(name, "/")
	query := r.URL.Query()
	m.mu.Lock()
	defer m.mu.Unlock()
	_, there := m.objects[name]
	taken := there && r.Header.Get("If-None-Match") == "*"
	upload := m.uploads[query.Get("uploadId")]
	sum := md5.Sum(body)
	switch {
	case r.Method == http.MethodPut && r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]):
		refuse(w, http.StatusBadRequest, "InvalidRequest") // as under Object Lock
	case query.Has("uploadId") && upload == nil:
		refuse(w, http.StatusNotFound, "NoSuchUpload")
	case bucket != "bucket":
		refuse(w, http.StatusNotFound, "NoSuchBucket")
	case r.Method == http.MethodGet && query.Has("list-type"):
		m.list(w, query.Get("prefix"), query.Get("delimiter"), max(query.Get("start-after"), query.Get("continuation-token")))
	case r.Method == http.MethodGet && !there:
		refuse(w, http.StatusNotFound, "NoSuchKey")
	case r.Method == http.MethodGet:
		w.Header().Set("ETag", etag(m.objects[name]))
		http.ServeContent(w, r, "", time.Unix(1, 0), bytes.NewReader(m.objects[name]))
	case r.Method == http.MethodDelete && query.Has("uploadId"):
		delete(m.uploads, query.Get("uploadId"))
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodDelete:
		delete(m.objects, name)
		w.WriteHeader(http.StatusNoContent)
	case taken:
		refuse(w, http.StatusPreconditionFailed, "PreconditionFailed")
	case r.Method == http.MethodPost && query.Has("uploads"):
		m.begun++
		id := strconv.Itoa(m.begun)
		m.uploads[id] = map[int][]byte{}
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%s</UploadId></InitiateMultipartUploadResult>", id)
	case r.Method == http.MethodPut && upload != nil:
		number, _ := strconv.Atoi(query.Get("partNumber"))
		upload[number] = body
		w.Header().Set("ETag", etag(body))
	case r.Method == http.MethodPost && upload != nil:
		var whole []byte
		for i := range len(upload) {
			whole = append(whole, upload[i+1]...)
		}
		m.objects[name] = whole
		delete(m.uploads, query.Get("uploadId"))
		fmt.Fprintf(w, "<CompleteMultipartUploadResult><Bucket>bucket</Bucket><ETag>%s</ETag></CompleteMultipartUploadResult>", etag(whole))
	case r.Method == http.MethodPut:
		m.objects[name] = body
		w.Header().Set("ETag", etag(body))
	default:
		refuse(w, http.StatusNotImplemented, "NotImplemented")
	}
}

// listed is one page of a listing, with at most three names.
type listed struct {
	XMLName               xml.Name `xml:"ListBucketResult"`
	IsTruncated           bool
	NextContinuationToken string
	Contents              []struct {
		Key  string
		Size int
	}
	CommonPrefixes []struct{ Prefix string }
}

func (m *mock) list(w http.ResponseWriter, prefix, delimiter, after string) {
	var names []string
	for path := range m.objects {
		if name := strings.TrimPrefix(path, "bucket/"); strings.HasPrefix(name, prefix) {
			if dir, _, deeper := strings.Cut(name[len(prefix):], "/"); delimiter != "" && deeper {
				name = prefix + dir + "/"
			}
			if name > after {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	var response listed
	if len(names) > 3 {
		names, response.IsTruncated, response.NextContinuationToken = names[:3], true, names[2]
	}
	for _, name := range slices.Backward(names) { // callers must not rely on the order
		if strings.HasSuffix(name, "/") {
			response.CommonPrefixes = append(response.CommonPrefixes, struct{ Prefix string }{name})
			continue
		}
		response.Contents = append(response.Contents, struct {
			Key  string
			Size int
		}{name, len(m.objects["bucket/"+name])})
	}
	_ = xml.NewEncoder(w).Encode(response)
}

// hijack cuts the connection of a request.
func hijack(w http.ResponseWriter) {
	if c, _, err := w.(http.Hijacker).Hijack(); err == nil {
		c.Close()
	}
}

// Transient faults delay a request but do not fail it.
func TestTransientS3ErrorsAreRetried(t *testing.T) {
	content := bytes.Repeat([]byte("0123456789"), 100_000)
	for what, fault := range map[string]func(m *mock, w http.ResponseWriter, r *http.Request){
		"500":                 func(_ *mock, w http.ResponseWriter, _ *http.Request) { refuse(w, 500, "InternalError") },
		"503":                 func(_ *mock, w http.ResponseWriter, _ *http.Request) { refuse(w, 503, "SlowDown") },
		"400":                 func(_ *mock, w http.ResponseWriter, _ *http.Request) { refuse(w, 400, "RequestTimeout") },
		"expired credentials": func(_ *mock, w http.ResponseWriter, _ *http.Request) { refuse(w, 400, "ExpiredToken") },
		"a token to refresh":  func(_ *mock, w http.ResponseWriter, _ *http.Request) { refuse(w, 400, "TokenRefreshRequired") },
		"409":                 func(_ *mock, w http.ResponseWriter, _ *http.Request) { refuse(w, 409, "ConditionalRequestConflict") },
		"a cut connection":    func(_ *mock, w http.ResponseWriter, _ *http.Request) { hijack(w) },
		"a cut in the middle": func(m *mock, w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet || r.URL.Query().Has("list-type") {
				_, _ = io.CopyN(io.Discard, r.Body, 1000)
				hijack(w)
				return
			}
			w.Header().Set("ETag", etag(content))
			w.Header().Set("Last-Modified", time.Unix(1, 0).UTC().Format(http.TimeFormat))
			w.Header().Set("Content-Length", strconv.Itoa(len(content)))
			_, _ = w.Write(content[:len(content)/2])
			panic(http.ErrAbortHandler)
		},
		"a lost response": func(m *mock, w http.ResponseWriter, r *http.Request) {
			m.fault = nil
			m.ServeHTTP(httptest.NewRecorder(), r)
			hijack(w)
		},
	} {
		t.Run(what, func(t *testing.T) {
			m, to := newMock(t)
			once := func() {
				m.fault = func(w http.ResponseWriter, r *http.Request) bool {
					m.fault = nil
					fault(m, w, r)
					return true
				}
			}
			once()
			if err := create(to, "o", content); err != nil {
				// The object was written, but the response was lost.
				require.ErrorIs(t, err, ErrExists)
			}
			once()
			require.True(t, bytes.Equal(content, read(t, to, "o")))
			once()
			require.Equal(t, []string{"o"}, namesOf(t, to, "", ""))
		})
	}
}

// Permanent faults produce an error with a remedy.
func TestPermanentS3ErrorsNameARemedy(t *testing.T) {
	m, to := newMock(t)
	for code, want := range map[string]struct {
		status int
		says   string
	}{
		"NoSuchBucket":          {404, "create it"},
		"AccessDenied":          {403, "access denied"},
		"RequestTimeTooSkewed":  {403, "clock"},
		"InvalidObjectState":    {403, "storage class"},
		"InvalidAccessKeyId":    {403, "does not know the access key"},
		"SignatureDoesNotMatch": {403, "secret access key"},
		"PermanentRedirect":     {301, "--s3-region"},
		"XMinioStorageFull":     {507, "free some space"},
		"NotImplemented":        {501, "does not support If-None-Match"},
		"SomethingElseIsWrong":  {400, "SomethingElseIsWrong"},
	} {
		m.fault = func(w http.ResponseWriter, _ *http.Request) bool { refuse(w, want.status, code); return true }
		err := create(to, "o", []byte("x"))
		require.ErrorContains(t, err, want.says, code)
		require.Equal(t, want.status == http.StatusInsufficientStorage, errors.Is(err, ErrFull), code)
		require.ErrorContains(t, err, "s3://bucket/some/prefix/o", code)
	}
}

// A request that makes no progress times out.
func TestStalledS3RequestsTimeOut(t *testing.T) {
	m, to := newMock(t)
	require.NoError(t, create(to, "o", []byte("x")))
	to.(*bucket).wait = 10 * time.Millisecond
	m.fault = func(_ http.ResponseWriter, r *http.Request) bool {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
		panic(http.ErrAbortHandler) // returning would send a 200, which a client that is closing its connection may still read
	}
	require.ErrorContains(t, create(to, "p", []byte("x")), "the transfer stalled")
	_, err := to.Open(t.Context(), "o")
	require.ErrorContains(t, err, "the transfer stalled")
	_, err = to.List(t.Context(), "", "")
	require.ErrorContains(t, err, "the transfer stalled")
}

func TestMultipartUploadRestartsAfterAConflict(t *testing.T) {
	m, to := newMock(t)
	m.fault = func(w http.ResponseWriter, r *http.Request) bool {
		conflict := r.Method == http.MethodPost && r.URL.Query().Get("uploadId") == "1"
		if conflict {
			refuse(w, http.StatusConflict, "ConditionalRequestConflict")
		}
		return conflict
	}
	require.NoError(t, create(to, "o", make([]byte, 4*partBytes+1)))
	require.Equal(t, 2, m.begun)
	require.Empty(t, m.uploads)
}

func TestUploadsOverPlainHTTPHaveALength(t *testing.T) {
	newMock(t) // the mock sets the credentials in the environment
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Content-Length") == "" {
			refuse(w, http.StatusLengthRequired, "MissingContentLength")
		}
	}))
	defer srv.Close()
	to, err := Open("s3://bucket", Options{Endpoint: srv.URL})
	require.NoError(t, err)
	for size := range 2 {
		require.NoError(t, create(to, "o", make([]byte, size)))
	}
}

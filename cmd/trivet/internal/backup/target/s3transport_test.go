package target

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/require"
)

// Each request in turn gets an error document with status 200.
func TestAnErrorWithStatus200NeverChangesAResult(t *testing.T) {
	m, to := newMock(t)
	defer func(before int64) { partBytes = before }(partBytes)
	partBytes = 16 // the mock has no minimum
	large := make([]byte, 4*partBytes+1)
	for failing, requests := int64(1), new(atomic.Int64); failing == 1 || failing <= requests.Load(); failing++ {
		requests.Store(0)
		clear(m.objects)
		m.fault = func(w http.ResponseWriter, r *http.Request) bool {
			if requests.Add(1) != failing {
				return false
			}
			_, _ = io.Copy(io.Discard, r.Body)
			refuse(w, http.StatusOK, "InternalError")
			return true
		}
		names := []string{"a", "b", "c", "d", "e"}
		for _, name := range names[:4] {
			require.NoError(t, create(to, name, []byte(name)))
		}
		require.NoError(t, create(to, "e", large))
		require.Len(t, m.objects["bucket/some/prefix/e"], len(large), "request %d", failing)
		require.Equal(t, names, namesOf(t, to, "", ""), "request %d", failing)
		require.NoError(t, to.Remove(t.Context(), "a"))
		require.Len(t, m.objects, 4, "request %d", failing)
	}
}

func TestAnObjectMayLookLikeAnError(t *testing.T) {
	_, to := newMock(t)
	content := []byte("<Error><Code>InternalError</Code></Error>")
	require.NoError(t, create(to, "o", content))
	require.True(t, bytes.Equal(content, read(t, to, "o")))
}

func TestOnlyAListingCanEndAListing(t *testing.T) {
	m, to := newMock(t)
	for body, says := range map[string]string{
		"<html><body>Sign in</body></html>": "not a listing",
		"<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>1</NextContinuationToken></ListBucketResult>": "does not advance",
		"<ListBucketResult/>": "",
		"<ListObjectsV2Output><IsTruncated>false</IsTruncated></ListObjectsV2Output>": "",
	} {
		m.fault = func(w http.ResponseWriter, _ *http.Request) bool { _, _ = io.WriteString(w, body); return true }
		if _, err := to.List(t.Context(), "", ""); says == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, says)
		}
	}
}

// emptyPages responds with 100 empty pages, which take a second each, and then with the object o.
type emptyPages struct{}

func (emptyPages) RoundTrip(r *http.Request) (*http.Response, error) {
	time.Sleep(time.Second)
	w := httptest.NewRecorder()
	if page, _ := strconv.Atoi(r.URL.Query().Get("continuation-token")); page < 100 {
		fmt.Fprintf(w, "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>%d</NextContinuationToken></ListBucketResult>", page+1)
	} else {
		fmt.Fprint(w, "<ListBucketResult><Contents><Key>o</Key></Contents></ListBucketResult>")
	}
	return w.Result(), nil
}

func TestEmptyPagesCountAsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, err := minio.NewCore("127.0.0.1:1", &minio.Options{Region: defaultRegion, Transport: transport{emptyPages{}}})
		require.NoError(t, err)
		b := &bucket{name: "bucket", wait: time.Minute}
		b.core.Store(core)
		found, err := b.List(t.Context(), "", "")
		require.NoError(t, err)
		require.Equal(t, []Object{{Name: "o"}}, found)
	})
}

func TestRemovingAMissingObjectSucceedsAfterStatus404(t *testing.T) {
	m, to := newMock(t)
	m.fault = func(w http.ResponseWriter, _ *http.Request) bool {
		refuse(w, http.StatusNotFound, "NoSuchKey")
		return true
	}
	require.NoError(t, to.Remove(t.Context(), "o"))
	m.fault = func(w http.ResponseWriter, _ *http.Request) bool {
		refuse(w, http.StatusNotFound, "NoSuchBucket")
		return true
	}
	require.ErrorContains(t, to.Remove(t.Context(), "o"), "the bucket does not exist")
}

package target

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"net/http"
)

// transport examines the responses that the library would trust because of their status.
//
// S3 can send status 200 before it knows the result, and then an error document. The library would take that for
// the last page of a listing, or for a stored object. Like the AWS SDKs, transport gives such a response status 500.
type transport struct{ next http.RoundTripper }

// maxResponseBytes limits a response that is not an object. A page of a listing has at most 1,000 keys of 1 KiB.
const maxResponseBytes = 16 << 20

func (t transport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(req)
	query := req.URL.Query()
	listing := query.Has("list-type")
	// An object may have any content, so its reader verifies it.
	if err != nil || resp.StatusCode != http.StatusOK || req.Method == http.MethodGet && !listing {
		return resp, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, maxResponseBytes))
	if err != nil {
		return nil, err
	}
	var document struct {
		XMLName               xml.Name
		IsTruncated           *bool
		NextContinuationToken string
	}
	_ = xml.Unmarshal(body, &document) // an upload's response is empty, and the library rejects a malformed listing
	switch {
	case document.XMLName.Local == "Error":
		resp.StatusCode = http.StatusInternalServerError
	case !listing:
	case document.XMLName.Local != "ListBucketResult" && document.IsTruncated == nil: // services differ in the root's name
		return nil, errors.New("the response is not a listing")
	case document.IsTruncated != nil && *document.IsTruncated && query.Has("continuation-token") && document.NextContinuationToken == query.Get("continuation-token"):
		return nil, errors.New("the listing does not advance")
	default:
		// A page counts as progress even if it is empty, as it can be where a bucket has many delete markers.
		if w, ok := req.Context().Value(watchdogKey{}).(*watchdog); ok {
			w.progress()
		}
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return resp, nil
}

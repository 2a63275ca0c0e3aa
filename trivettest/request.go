package trivettest

import (
	"bufio"
	"bytes"
	"net/http"
	"slices"
	"strings"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// requestLine parses the HTTP request line at the start of p, if there is one.
func requestLine(p []byte) (method, path string, ok bool) {
	line, _, ok := bytes.Cut(p, []byte(" HTTP/1.1\r\n"))
	if !ok || bytes.ContainsAny(line, "\r\n") {
		return "", "", false
	}
	method, target, ok := strings.Cut(string(line), " ")
	path, _, _ = strings.Cut(target, "?")
	return method, path, ok && strings.HasPrefix(path, "/")
}

// isWrite reports whether the HTTP request at the start of p may change something. known is false if that depends
// on bytes that p lacks. Only the Go client's batches are decoded, so any other batch counts as a write.
func isWrite(p []byte) (write, known bool) {
	_, body, complete := bytes.Cut(p, []byte("\r\n\r\n"))
	if !complete {
		return false, false
	}
	r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(p)))
	switch {
	case err != nil, r.Method == http.MethodGet, r.Method == http.MethodHead:
		return false, true
	case strings.HasPrefix(r.URL.Path, "/v1/indexes/") && r.Method == http.MethodPost: // a query
		return false, true
	case r.URL.Path != "/v1/batch", r.Header.Get("Content-Type") != "application/x-protobuf", r.ContentLength < 0, r.Header.Get("Expect") != "":
		return true, true
	case int64(len(body)) < r.ContentLength:
		return false, false
	}
	var batch trivetpb.BatchRequest
	_ = batch.UnmarshalVT(body) // the member refuses a malformed batch, so that is no write
	return slices.ContainsFunc(batch.Ops, func(op *trivetpb.BatchOp) bool { return op.Query == nil && !store.ReadOnly(op.Op) }), true
}

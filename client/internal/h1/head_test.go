package h1

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const usualResponse = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\nContent-Type: application/x-protobuf\r\nTrivet-Revision: 7\r\n\r\nbody"

func batchPost(host, prefix, query, name, value, body string) *Post {
	return &Post{
		Base: &url.URL{Scheme: "http", Host: host, Path: prefix}, Path: "/v1/batch", Query: []string{"a=b", query},
		Header: []Field{{"Content-Type", "a/b"}, {name, value}, {"User-Agent", "test"}}, Body: []byte(body),
	}
}

func TestTypicalHeadersUseTheFastPath(t *testing.T) {
	for _, host := range []string{"127.0.0.1:7100", "[::1]:7100", "trivet-0.example", "stack_trivet"} {
		require.True(t, batchPost(host, "/a b", "timeout=900ms", "Authorization", "Bearer a.b_c", "body").plain(), host)
	}
	resp, err := new(headReader).read(bufio.NewReader(strings.NewReader(usualResponse)))
	require.NoError(t, err)
	require.IsType(t, &sizedBody{}, resp.Body)
}

func TestUnusualHeadersFallBackToTheTransport(t *testing.T) {
	_, err := new(Exchange).Do(newConns(t, Config{}), batchPost("a.test", "", "", "Authorization", "a\r\nHost: b", "body"))
	require.Equal(t, ErrUseTransport, err)
}

func TestRepeatedResponseHeadersDoNotAllocate(t *testing.T) {
	var h headReader
	text := strings.NewReader("")
	r := bufio.NewReader(text)
	require.Zero(t, testing.AllocsPerRun(10, func() {
		text.Reset(usualResponse)
		r.Reset(text)
		if _, err := h.read(r); err != nil {
			t.Fatal(err)
		}
	}))
}

// A server parses a plain request exactly like the one that net/http would write.
func FuzzRequestsAreThoseOfNetHTTP(f *testing.F) {
	for _, host := range []string{"node:1", "a_b", "", "[fe80::1%eth0]:1", "bücher.example", "a b", "a/b"} {
		f.Add(host, "", "timeout=1ms", "Accept", "*/*", "body")
	}
	for _, name := range []string{"accept", "A B", "", "Host", "Content-Length", "Content-Type", "Transfer-Encoding", "Trailer", "Connection"} {
		f.Add("node", "", "", name, "1", "body")
	}
	for _, text := range []string{"", " a", "a ", "a\tb", "a\r\nHost: b", "é", "a?b#c"} {
		f.Add("node", text, "", "Accept", "*/*", "body")
		f.Add("node", "", text, "Accept", "*/*", "body")
		f.Add("node", "", "", "Accept", text, "body")
		f.Add("node", "", "", "Accept", "*/*", text)
	}
	f.Fuzz(func(t *testing.T, host, prefix, query, name, value, body string) {
		p := batchPost(host, "/"+prefix, query, name, value, body)
		if !p.plain() || name == "User-Agent" { // of which net/http writes only one
			return
		}
		req := &http.Request{
			Method: http.MethodPost, URL: &url.URL{Host: host, Path: "/" + prefix + "/v1/batch", RawQuery: "a=b&" + query},
			Header: http.Header{}, ContentLength: int64(len(body)), Body: http.NoBody,
		}
		if body != "" {
			req.Body = NewBody(p.Body)
		}
		for _, f := range p.Header {
			req.Header[f.Name] = append(req.Header[f.Name], f.Value)
		}
		var want bytes.Buffer
		require.NoError(t, req.Write(&want))
		served := func(sent []byte) []any {
			r := bufio.NewReader(bytes.NewReader(sent))
			req, err := http.ReadRequest(r)
			require.NoError(t, err)
			body, _ := io.ReadAll(req.Body)
			rest, _ := io.ReadAll(r)
			return []any{req.Method, req.RequestURI, req.Proto, req.Host, req.Header, body, rest}
		}
		require.Equal(t, served(want.Bytes()), served(append(p.appendHead(nil), body...)))
	})
}

// The response arrives in two pieces, split at the given offset. It is read on a new connection, and before and
// after a typical response.
func FuzzResponsesMatchNetHTTP(f *testing.F) {
	for n := range len(usualResponse) + 1 {
		f.Add(usualResponse, uint(n))
		f.Add(usualResponse[:n], uint(n))
	}
	for _, change := range [][2]string{
		{"body", "body and more"}, {"200 OK", "204 OK"}, {"1.1", "1.0"}, {"\r\n", "\n"},
		{": 4", ": 0"}, {": 4", ": 04"}, {": 4", ": +4"}, {": 4", ": 4 "}, {": 4", ":4"}, {": 4", ": 9223372036854775808"},
		{"Content-Length", "Content-length"}, {"Content-Length", "Content-Size"}, {"Trivet-Revision", "Content-Length"},
		{"Trivet-Revision", "Content-Type"}, {"Trivet-Revision", " Trivet"}, {"Trivet-Revision", "trivet"}, {": 7", ": 7\n\n8"}, {": 7", ""},
		{": 7", ": 8"}, {": 7", ": "}, {": 7", ":  7"}, {": 7", ": 7\r8"}, {": 7\r", ": 77"}, {": 7", ": 7\r\nDate: today"}, {"Trivet-Revision: 7\r\n", ""}, {"Revision", "Revisiom"},
		{"Trivet-Revision: 7", "Connection: close"}, {"Trivet-Revision: 7", "Transfer-Encoding: chunked"}, {"Trivet-Revision: 7", "Pragma: no-cache"},
	} {
		raw := strings.ReplaceAll(usualResponse, change[0], change[1])
		f.Add(raw, uint(len(raw)))
	}
	f.Fuzz(func(t *testing.T, raw string, first uint) {
		type outcome struct {
			resp       http.Response
			body, rest []byte
			err        error
		}
		first %= uint(len(raw) + 1)
		read := func(raw string, first uint, how func(*bufio.Reader) (*http.Response, error)) (o outcome) {
			r := bufio.NewReader(io.MultiReader(strings.NewReader(raw[:first]), strings.NewReader(raw[first:])))
			resp, err := how(r)
			if err != nil {
				return outcome{err: err}
			}
			o.body, o.err = io.ReadAll(resp.Body)
			o.rest, _ = io.ReadAll(r)
			o.resp, o.resp.Body = *resp, nil
			return o
		}
		netHTTP := func(r *bufio.Reader) (*http.Response, error) { return http.ReadResponse(r, nil) }
		var h headReader
		for range 2 {
			require.Equal(t, read(raw, first, netHTTP), read(raw, first, h.read))
			require.Equal(t, read(usualResponse, 0, netHTTP), read(usualResponse, 0, h.read))
		}
	})
}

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

const usualAnswer = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\nContent-Type: application/x-protobuf\r\nTrivet-Revision: 7\r\n\r\nbody"

func batchRequest(host, query, name, value, body string) *http.Request {
	return &http.Request{
		Method: http.MethodPost, URL: &url.URL{Scheme: "http", Host: "node", Path: "/v1/batch", RawQuery: query}, Host: host,
		Header: http.Header{"User-Agent": {"test"}, "Content-Type": {"a/b"}, "Trivet-Part-Bytes": {"1"}, name: {value}},
		Body:   NewBody([]byte(body)), ContentLength: int64(len(body)),
	}
}

func TestUsualHeadsArePlain(t *testing.T) {
	for _, host := range []string{"127.0.0.1:7100", "[::1]:7100", "trivet-0.example"} {
		req := batchRequest(host, "timeout=900ms", "Authorization", "Bearer a.b_c", "body")
		_, plain := appendPlainHead(nil, req)
		require.True(t, plain, host)
	}
	r := bufio.NewReader(strings.NewReader(usualAnswer))
	resp, err := readResponse(r, &http.Request{})
	require.NoError(t, err)
	require.IsType(t, &sizedBody{}, resp.Body)
}

func TestABodyOfAnotherLengthIsNotSent(t *testing.T) {
	for _, length := range []int64{3, 5} {
		req := batchRequest("node", "", "Accept", "*/*", "body")
		req.ContentLength = length
		require.ErrorIs(t, writeRequest(new(bytes.Buffer), req), errBodyLength)
	}
}

func FuzzRequestsAreThoseOfNetHTTP(f *testing.F) {
	for _, host := range []string{"node:1", "", "[fe80::1%eth0]:1", "bücher.example", "a b", "a/b"} {
		f.Add(host, "timeout=1ms", "Accept", "*/*", "body")
	}
	for _, name := range []string{"accept", "A B", "", "Host", "Content-Length", "Transfer-Encoding", "Trailer", "Connection", "User-Agent"} {
		f.Add("node", "", name, "1", "body")
	}
	for _, text := range []string{"", " a", "a ", "a\tb", "a\r\nHost: b", "é"} {
		f.Add("node", text, "Accept", "*/*", "body")
		f.Add("node", "", "User-Agent", text, "body")
		f.Add("node", "", "Accept", "*/*", text)
	}
	f.Fuzz(func(t *testing.T, host, query, name, value, body string) {
		var got, want bytes.Buffer
		err := writeRequest(&got, batchRequest(host, query, name, value, body))
		if batchRequest(host, query, name, value, body).Write(&want) != nil {
			require.Error(t, err)
			return
		}
		require.NoError(t, err)
		require.Equal(t, want.String(), got.String())
	})
}

// The answer arrives in two pieces, of which the first has so many bytes.
func FuzzAnswersAreThoseOfNetHTTP(f *testing.F) {
	for n := range len(usualAnswer) + 1 {
		f.Add(usualAnswer, uint(n))
		f.Add(usualAnswer[:n], uint(n))
	}
	for _, change := range [][2]string{
		{"body", "body and more"}, {"200 OK", "204 OK"}, {"1.1", "1.0"}, {"\r\n", "\n"},
		{": 4", ": 0"}, {": 4", ": 04"}, {": 4", ": +4"}, {": 4", ": 4 "}, {": 4", ":4"}, {": 4", ": 9223372036854775808"},
		{"Content-Length", "Content-length"}, {"Content-Length", "Content-Size"}, {"Trivet-Revision", "Content-Length"},
		{"Trivet-Revision", "Content-Type"}, {"Trivet-Revision", " Trivet"}, {"Trivet-Revision", "trivet"}, {": 7", ": 7\n\n8"}, {": 7", ""},
		{"Trivet-Revision: 7", "Connection: close"}, {"Trivet-Revision: 7", "Transfer-Encoding: chunked"}, {"Trivet-Revision: 7", "Pragma: no-cache"},
	} {
		answer := strings.ReplaceAll(usualAnswer, change[0], change[1])
		f.Add(answer, uint(len(answer)))
	}
	f.Fuzz(func(t *testing.T, answer string, first uint) {
		type outcome struct {
			resp       http.Response
			body, rest []byte
			err        error
		}
		first %= uint(len(answer) + 1)
		read := func(how func(*bufio.Reader, *http.Request) (*http.Response, error)) (o outcome) {
			r := bufio.NewReader(io.MultiReader(strings.NewReader(answer[:first]), strings.NewReader(answer[first:])))
			resp, err := how(r, &http.Request{Method: http.MethodPost})
			if err != nil {
				return outcome{err: err}
			}
			o.body, o.err = io.ReadAll(resp.Body)
			o.rest, _ = io.ReadAll(r)
			o.resp, o.resp.Body = *resp, nil
			return o
		}
		require.Equal(t, read(http.ReadResponse), read(readResponse))
	})
}

package blackbox

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client/internal/routebody"
)

// A caller that sends Expect gets one "100 Continue", and only if the owner wants the body.
func TestPartitionOwnerDecidesWhetherToSend100Continue(t *testing.T) {
	waitForContinue(t, time.Hour)
	one, _, key := twoRouted(t)
	for _, c := range []struct {
		name, query string
		length      int64
		want        []int
	}{
		{"short", "sum", 1, []int{100, 200}},
		{"long", "sum", 1 << 20, []int{100, 200}},
		{"long, refused", "refuse", 1 << 20, []int{413}},
		{"in chunks, refused", "refuse", -1, []int{413}},
	} {
		var got []int
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{Got1xxResponse: func(status int, _ textproto.MIMEHeader) error {
			got = append(got, status)
			return nil
		}})
		req, err := http.NewRequestWithContext(ctx, "POST", one.url+"/?"+c.query+"&key="+key, bytes.NewReader(make([]byte, max(c.length, 1))))
		require.NoError(t, err)
		req.ContentLength = c.length
		req.Header.Set("Expect", "100-continue")
		resp, err := (&http.Transport{ExpectContinueTimeout: time.Minute, DisableKeepAlives: true}).RoundTrip(req)
		require.NoError(t, err, c.name)
		resp.Body.Close()
		require.Equal(t, c.want, append(got, resp.StatusCode), c.name)
	}
}

func TestPartitionOwnerMayRespondBeforeReadingAForwardedBody(t *testing.T) {
	one, two, key := twoRouted(t)
	body := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	for _, c := range []struct {
		name, query string
		// asks makes the caller send "Expect: 100-continue" without waiting. The first instance holds its body
		// for this long. Such a caller cannot wait for the response to start: net/http does not start it during
		// a read of the body.
		asks time.Duration
	}{
		{"success", "early=200", 0},
		{"success with a length", "early=200&length", 0},
		{"success to a caller that asks", "early=200", time.Hour},
		{"refusal", "early=409", 0},
		{"refusal to a caller that asks", "early=409", time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			waitForContinue(t, c.asks)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			// The last bytes are sent after the response has started.
			rest, sendRest := io.Pipe()
			context.AfterFunc(ctx, func() { rest.Close() })
			finish := sync.OnceFunc(func() {
				_, _ = sendRest.Write(body[len(body)-1000:])
				sendRest.Close()
			})
			req, err := http.NewRequestWithContext(ctx, "POST", one.url+"/?sum&"+c.query+"&key="+key, io.MultiReader(bytes.NewReader(body[:len(body)-1000]), rest))
			require.NoError(t, err)
			if c.asks > 0 {
				req.Header["expect"] = []string{"100-continue"}
				go finish()
			}
			resp, err := (&http.Transport{}).RoundTrip(req)
			require.NoError(t, err)
			defer resp.Body.Close()
			finish()
			text, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("%s %x", two.ID(), sha256.Sum256(body)), string(text))
		})
	}
}

// offerBody posts a large body with "Expect: 100-continue". It returns the response and how many bytes were sent.
func offerBody(t *testing.T, url string) (resp *http.Response, sent func() int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	body := &countingReader{Reader: bytes.NewReader(make([]byte, 1<<20))}
	req, err := http.NewRequestWithContext(ctx, "POST", url, body)
	require.NoError(t, err)
	req.ContentLength = 1 << 20
	req.Header.Set("Expect", "100-continue")
	resp, err = (&http.Transport{ExpectContinueTimeout: time.Hour}).RoundTrip(req)
	require.NoError(t, err)
	t.Cleanup(func() { resp.Body.Close() })
	return resp, body.n.Load
}

type countingReader struct {
	io.Reader
	n atomic.Int64
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.n.Add(int64(n))
	return n, err
}

func TestResponseIsRelayedWholeIfTheOwnerDeclinesTheBody(t *testing.T) {
	one, _, key := twoRouted(t)
	waitForContinue(t, time.Hour)
	for _, status := range []int{http.StatusOK, http.StatusConflict} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			resp, sent := offerBody(t, fmt.Sprint(one.url, "/?unread=", status, "&key=", key))
			require.Equal(t, status, resp.StatusCode)
			n, err := io.Copy(io.Discard, resp.Body)
			require.NoError(t, err)
			require.EqualValues(t, unreadResponseBytes, n)
			require.Zero(t, sent())
		})
	}
}

func TestOwnerDoesNotWaitForABodyThatItDeclined(t *testing.T) {
	one, _, key := twoRouted(t)
	waitForContinue(t, time.Hour)
	resp, _ := offerBody(t, one.url+"/?raw&key="+key)
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, "0 <nil>", string(text))
}

func TestForwardingAnOversizedBodyReturns413(t *testing.T) {
	one, _, key := twoRouted(t)
	status, text := one.post(t, key, strings.Repeat("x", 2<<20+1))
	require.Equal(t, http.StatusRequestEntityTooLarge, status, text)
	status, text = one.post(t, key+"&limit=1", "xx")
	require.Equal(t, http.StatusRequestEntityTooLarge, status, text)
}

func TestForwardedRequestWithAStreamedBodyIsNotRetried(t *testing.T) {
	one, two, key := twoRouted(t)
	served := two.served.Load()
	two.breaks.Store(1)
	status, _ := one.post(t, key, strings.Repeat("x", 1<<20), "Idempotency-Key", "k")
	require.Equal(t, http.StatusBadGateway, status)
	require.EqualValues(t, 1, two.served.Load()-served)
}

// waitForContinue sets how long Route waits for an owner's "100 Continue", until the end of a test
// that must not be parallel.
func waitForContinue(t *testing.T, d time.Duration) {
	was := routebody.ContinueTimeout
	routebody.ContinueTimeout = d
	t.Cleanup(func() { routebody.ContinueTimeout = was })
}

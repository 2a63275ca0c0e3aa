package httpapi

import (
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
)

func TestNDJSONAndSSEWatchesEndOnAnIsolatedMember(t *testing.T) {
	config, err := os.ReadFile("../deploy/haproxy/trivet.cfg")
	require.NoError(t, err)
	proxyTimeout, err := time.ParseDuration(string(regexp.MustCompile(`set-timeout server (\S+)`).FindSubmatch(config)[1]))
	require.NoError(t, err)
	for _, accept := range []string{media.NDJSON, media.EventStream} {
		synctest.Test(t, func(t *testing.T) {
			d := newSharedDoor(t, Config{})
			d.client.Timeout = 0
			w := d.watch("key=k", d.shop, "Accept: "+accept)
			w.next()
			// Each outage begins just before progress is due, and is almost long enough to end the watch.
			for range 3 {
				require.Equal(t, "progress", w.next().Type)
				heard := time.Now()
				time.Sleep(textProgressInterval - leaderlessFor - 2*leaderCheckInterval)
				d.node.leaderless.Store(true)
				time.Sleep(request.DefaultTimeout - 300*time.Millisecond)
				d.node.leaderless.Store(false)
				led := time.Now()
				require.Equal(t, "progress", w.next().Type)
				require.LessOrEqual(t, time.Since(led), leaderCheckInterval, "the missed progress is sent at once")
				require.Less(t, time.Since(heard), proxyTimeout)
			}
			time.Sleep(time.Second)
			d.node.leaderless.Store(true)
			isolated := time.Now()
			f := w.nextChange()
			require.Equal(t, "error", f.Type)
			require.Equal(t, "no_leader", f.Problem.Code)
			require.InDelta(t, request.DefaultTimeout.Seconds(), time.Since(isolated).Seconds(), 0.5)
			_, err := w.line()
			require.ErrorIs(t, err, io.EOF)
		})
	}
}

func TestLaggingMemberReportsNoLeaderToWaitersEvenAsChangesArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharedDoor(t, Config{})
		d.client.Timeout = 0
		text, proto := d.watch("key=k", d.shop), d.watch("key=idle", d.shop, "Accept: "+media.Protobuf)
		poll := make(chan response, 1)
		go func() { poll <- d.do("GET", "/v1/kv/idle?wait_revision=0&timeout=1m", "", d.shop) }()
		text.next()
		protoFrame(t, proto.in)
		d.node.lagging.Store(true)
		for range request.DefaultTimeout / time.Second {
			d.node.put(t, "k", "late")
			require.Equal(t, "change", text.nextChange().Type)
			time.Sleep(time.Second)
		}
		time.Sleep(time.Second)
		require.Len(t, poll, 1)
		require.Equal(t, http.StatusServiceUnavailable, (<-poll).status)
		require.Equal(t, "no_leader", text.nextChange().Problem.Code)
		f := protoFrame(t, proto.in)
		if f.Problem == nil { // the watch's random progress slot came before the lag was noticed
			require.Equal(t, trivetpb.WatchFrame_PROGRESS, f.Type)
			f = protoFrame(t, proto.in)
		}
		require.Equal(t, trivetpb.Code_NO_LEADER, f.Problem.GetCode())
	})
}

// The Go client, which in the first release also accepts NDJSON, keeps its watches through an outage.
func TestProtobufWatchStaysOpenWhileTheMemberHasNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharedDoor(t, Config{})
		d.client.Timeout = 0
		w := d.watch("key=k", d.shop, "Accept: "+media.Protobuf+", "+media.NDJSON+";q=0.9")
		d.node.leaderless.Store(true)
		for start := time.Now(); time.Since(start) < 6*request.DefaultTimeout; {
			require.NotEqual(t, trivetpb.WatchFrame_ERROR, protoFrame(t, w.in).Type)
		}
	})
}

func TestTextStreamsEscapeUnicodeLineSeparators(t *testing.T) {
	const breaks = "\u0085\u2028\u2029"
	d := openDoor(t, newSoloNode(), Config{})
	key := "k" + breaks + "/" + breaks
	for pad := range len(breaks) { // each byte of each character meets the end of a piece
		text := strings.Repeat("x", pad) + strings.Repeat(breaks, encode.ValuePieceBytes/4)
		d.node.put(t, key, `"`+text+`"`)
	}
	d.do("DELETE", "/v1/kv/"+url.PathEscape(key), "")
	d.node.put(t, key, `"`+breaks+`"`)
	for _, values := range []string{"text", "json"} {
		for _, c := range []struct{ target, accept string }{
			{"/v1/watch?follow=false&oldest=true&prev=true", media.NDJSON},
			{"/v1/watch?follow=false&oldest=true&prev=true", media.EventStream},
			{"/v1/watch?follow=false&initial=true", media.NDJSON},
			{"/v1/kv?prefix=k", media.NDJSON},
			{"/v1/kv?delimiter=/", media.NDJSON},
		} {
			body := d.do("GET", c.target+"&values="+values, "", "Accept: "+c.accept).body
			require.False(t, strings.ContainsAny(body, breaks), c.target)
			require.Contains(t, body, `"k\u0085\u2028\u2029/`)
			for line := range strings.Lines(body) {
				if data, ok := strings.CutPrefix(line, "data: "); ok || c.accept == media.NDJSON {
					require.True(t, json.Valid([]byte(data)), c.target)
				}
			}
		}
	}
	first := d.watch("oldest=true").nextChange()
	require.Equal(t, `"`+strings.Repeat(breaks, encode.ValuePieceBytes/4)+`"`, first.Events[0].Value)
}

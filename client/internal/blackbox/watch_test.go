package blackbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
)

// watchScript serves each watch connection a list of frames and then closes it. A final "hang" stalls instead,
// "rest" delays what follows, and "problem" with a JSON document is an error response.
type watchScript struct {
	script
	queries []string
}

func newWatchScript(t *testing.T, connections ...string) *watchScript {
	s := &watchScript{}
	s.respond = func(r *http.Request, nth int) (*http.Response, error) {
		q := r.URL.Query()
		q.Del("timeout")
		s.queries = append(s.queries, q.Encode())
		require.Equal(t, protobufType, r.Header.Get("Accept"))
		if nth > len(connections) {
			return nil, errors.New("nobody is there")
		}
		text := connections[nth-1]
		if code, ok := strings.CutPrefix(text, "problem "); ok {
			return response(r, 410, "application/problem+json", code), nil
		}
		var body io.Reader = strings.NewReader(text)
		if early, late, ok := strings.Cut(text, "rest"); ok {
			body = io.MultiReader(strings.NewReader(early), resting{}, strings.NewReader(late))
		}
		if frames, ok := strings.CutSuffix(text, "hang"); ok {
			body = io.MultiReader(strings.NewReader(frames), hanging{r.Context()})
		}
		resp := response(r, 200, protobufType, "")
		resp.ContentLength, resp.Body = -1, io.NopCloser(body)
		resp.Header.Set("Trivet-Revision", "10")
		return resp, nil
	}
	return s
}

// resting delays what follows by two seconds.
type resting struct{}

func (resting) Read([]byte) (int, error) {
	time.Sleep(2 * time.Second) // virtual time
	return 0, io.EOF
}

type hanging struct{ ctx context.Context }

func (h hanging) Read([]byte) (int, error) { <-h.ctx.Done(); return 0, h.ctx.Err() }

func (s *watchScript) open(t *testing.T) *client.Client {
	c, err := client.Open(t.Context(), client.Config{
		Endpoints: []string{"http://n1", "http://n2"}, Transport: s, DisableDiscovery: true, MaxResponseBytes: 1 << 20,
	})
	require.NoError(t, err)
	return c
}

func TestWatchResumesAtAnotherMemberWithoutGapsOrDuplicates(t *testing.T) {
	for name, tt := range map[string]struct {
		options     []client.WatchOption
		connections []string // the last one must end with compacted
		queries     []string
		yielded     string
	}{
		"from the revision after the last one": {
			connections: []string{synced(10) + change(12) + change(15), synced(15) + change(16) + compacted},
			queries:     []string{"key=k", "from_revision=16&key=k"},
			yielded:     "synced 10, change 12, change 15, change 16",
		},
		"nothing is yielded twice": {
			connections: []string{synced(10) + change(12), change(12) + change(13) + synced(13) + change(13) + compacted},
			queries:     []string{"key=k", "from_revision=13&key=k"},
			yielded:     "synced 10, change 12, change 13",
		},
		"a watch without a revision begins with its first connection": {
			connections: []string{"", change(11) + synced(11) + compacted},
			queries:     []string{"key=k", "from_revision=11&key=k"},
			yielded:     "change 11, synced 11",
		},
		"half a frame is ignored": {
			connections: []string{synced(10) + change(11)[:9], change(11) + change(12)[:9], compacted},
			queries:     []string{"key=k", "from_revision=11&key=k", "from_revision=12&key=k"},
			yielded:     "synced 10, change 11",
		},
		"a node that stops": {
			connections: []string{synced(10) + change(11) + nodeDraining, synced(11) + compacted},
			queries:     []string{"key=k", "from_revision=12&key=k"},
			yielded:     "synced 10, change 11",
		},
		"progress moves the position": {
			options:     []client.WatchOption{client.WithPrev()},
			connections: []string{synced(10) + progress(20), compacted},
			queries:     []string{"key=k&prev=true", "from_revision=21&key=k&prev=true"},
			yielded:     "synced 10",
		},
		"progress is yielded if asked for": {
			options:     []client.WatchOption{client.FromRevision(7), client.WithProgress()},
			connections: []string{change(8) + synced(10) + progress(20), synced(22) + compacted},
			queries:     []string{"from_revision=7&key=k", "from_revision=21&key=k"},
			yielded:     "change 8, synced 10, progress 20, progress 22",
		},
		"an old revision before anything was yielded": {
			options:     []client.WatchOption{client.FromRevision(7)},
			connections: []string{"", change(8), compacted},
			queries:     []string{"from_revision=7&key=k", "from_revision=7&key=k", "from_revision=9&key=k"},
			yielded:     "change 8",
		},
		"initial items begin again": {
			options: []client.WatchOption{client.Initial()},
			connections: []string{
				items(10, "a", "b"), "",
				items(12, "a") + items(12, "c") + synced(12) + change(13),
				synced(13) + change(14) + compacted,
			},
			queries: []string{"initial=true&key=k", "initial=true&key=k", "initial=true&key=k", "from_revision=14&key=k"},
			yielded: "items 10 a b, reset 0, items 12 a, items 12 c, synced 12, change 13, change 14",
		},
		"a frame of a later version is skipped": {
			connections: []string{newer + synced(10) + newer + change(11) + compacted},
			queries:     []string{"key=k"},
			yielded:     "synced 10, change 11",
		},
		"a malformed frame": {
			connections: []string{
				synced(10) + change(11) + frame(&trivetpb.WatchFrame{Type: trivetpb.WatchFrame_CHANGE}), sized("\x08"), malformed,
				change(12) + compacted,
			},
			queries: []string{"key=k", "from_revision=12&key=k", "from_revision=12&key=k", "from_revision=12&key=k"},
			yielded: "synced 10, change 11, change 12",
		},
		"a long frame": {
			connections: []string{synced(10) + changeTo(strings.Repeat("v", 500_000), 11) + compacted},
			queries:     []string{"key=k"},
			yielded:     "synced 10, change 11",
		},
		"compacted from the beginning": {
			options:     []client.WatchOption{client.FromRevision(7)},
			connections: []string{`problem {"code":"compacted","outcome":"not_applied","compact_revision":30,"revision":40}`},
			queries:     []string{"from_revision=7&key=k"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newWatchScript(t, tt.connections...)
				c := s.open(t)
				defer c.Close()
				var yielded []string
				var end error
				for f, err := range c.Watch(t.Context(), client.Key("k"), tt.options...) {
					require.NoError(t, end, "the error is the last")
					if end = err; err == nil {
						yielded = append(yielded, describe(f))
					}
				}
				e := requireError(t, end, client.NotApplied, client.ErrCompacted)
				require.EqualValues(t, 30, e.CompactRevision)
				require.EqualValues(t, 40, e.Revision)
				require.Equal(t, tt.yielded, strings.Join(yielded, ", "))
				require.Equal(t, tt.queries, s.queries)
			})
		})
	}
}

func TestWatchResumesAfterAMalformedFrame(t *testing.T) {
	key := &trivetpb.Item{Key: []byte("k")}
	deletion := &trivetpb.WatchEvent{Item: &trivetpb.Item{Key: []byte("k"), ModRevision: 11}, Deleted: true}
	changeOf := func(revision uint64, events ...*trivetpb.WatchEvent) string {
		return frame(&trivetpb.WatchFrame{Type: trivetpb.WatchFrame_CHANGE, Revision: revision, Events: events})
	}
	for name, bad := range map[string]string{
		"nothing in it":                 sized(""),
		"no protobuf":                   malformed,
		"no type":                       frame(&trivetpb.WatchFrame{Revision: 11}),
		"an error without a problem":    failure(nil),
		"items that nobody asked for":   items(11, "a"),
		"a change without events":       changeOf(11),
		"a change without a revision":   changeOf(0, deletion),
		"an event without an item":      changeOf(11, &trivetpb.WatchEvent{}),
		"a put without revisions":       changeOf(11, &trivetpb.WatchEvent{Item: key}),
		"a deletion without a revision": changeOf(11, &trivetpb.WatchEvent{Item: key, Deleted: true}),
		"an event with half an item":    sized("\x08\x01\x10\x0b\x1a\x03\x0a\x09k"),
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newWatchScript(t, synced(10)+bad, change(11)+compacted)
			c := s.open(t)
			defer c.Close()
			var yielded []string
			for f, err := range c.Watch(t.Context(), client.Key("k")) {
				if err == nil {
					yielded = append(yielded, describe(f))
				} else {
					requireError(t, err, client.NotApplied, client.ErrCompacted)
				}
			}
			require.Equal(t, []string{"synced 10", "change 11"}, yielded, name)
		})
	}
}

// If a node's streams keep ending in a malformed frame, the watch fails after some attempts. One
// good frame in between starts the count again.
func TestAWatchEndsAfterManyMalformedFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newWatchScript(t, synced(10)+malformed, malformed, malformed, change(11)+malformed, malformed, malformed, malformed, malformed)
		c, err := client.Open(t.Context(), client.Config{Endpoints: []string{"http://n1"}, Transport: s, DisableDiscovery: true})
		require.NoError(t, err)
		defer c.Close()
		var yielded []string
		var end error
		for f, err := range c.Watch(t.Context(), client.Key("k")) {
			if end = err; err == nil {
				yielded = append(yielded, describe(f))
			}
		}
		e := requireError(t, end, client.NotApplied, client.ErrUnavailable)
		require.Equal(t, "bad_response", e.Code)
		require.False(t, e.Retryable)
		require.Equal(t, []string{"synced 10", "change 11"}, yielded)
		require.Len(t, s.queries, 8)
	})
}

// Malformed frames do not fail the watch if each stream has lasted for a while.
func TestOccasionalMalformedFramesAreTolerated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := synced(10) + "rest" + malformed
		s := newWatchScript(t, now, now, now, now, now, now, now, now, compacted)
		c, err := client.Open(t.Context(), client.Config{Endpoints: []string{"http://n1"}, Transport: s, DisableDiscovery: true})
		require.NoError(t, err)
		defer c.Close()
		var end error
		for _, err := range c.Watch(t.Context(), client.Key("k")) {
			end = err
		}
		require.ErrorIs(t, end, client.ErrCompacted)
		require.Len(t, s.queries, 9)
	})
}

func describe(f client.WatchFrame) string {
	kinds := map[client.FrameKind]string{
		client.FrameChange: "change", client.FrameItems: "items", client.FrameSynced: "synced",
		client.FrameReset: "reset", client.FrameProgress: "progress",
	}
	text := fmt.Sprint(kinds[f.Kind], " ", f.Revision)
	for _, it := range f.Items {
		text += " " + it.Key
	}
	return text
}

// A watch leaves a node that is silent.
func TestWatchFailsOverFromASilentMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newWatchScript(t, synced(10)+"hang", "hang", compacted)
		c := s.open(t)
		defer c.Close()
		for f, err := range c.Watch(t.Context(), client.All()) {
			if err == nil {
				require.Equal(t, client.FrameSynced, f.Kind)
				// A slow caller does not make the member count as silent.
				time.Sleep(time.Hour) // virtual time
				s.start = time.Now()
			}
		}
		require.Len(t, s.at, 3)
		require.InDelta(t, 25*time.Second, s.at[1], float64(time.Second))
		require.InDelta(t, 50*time.Second, s.at[2], float64(2*time.Second))
		require.NotEqual(t, s.asked[0], s.asked[1])
	})
}

func TestWatchEndsOnCancellationBreakOrAPermanentError(t *testing.T) {
	longtest.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		ends := func(c *client.Client, ctx context.Context, keys client.KeyRange, options ...client.WatchOption) (last error) {
			for _, err := range c.Watch(ctx, keys, options...) {
				last = err
			}
			return last
		}
		// A watch ends with its context: while it has a node, and while it has none.
		s := newWatchScript(t, synced(10)+"hang")
		c := s.open(t)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		requireError(t, ends(c, ctx, client.All()), client.NotApplied, context.DeadlineExceeded)
		cancel()
		ctx, cancel = context.WithCancel(t.Context())
		time.AfterFunc(time.Hour, cancel)
		began := time.Now()
		requireError(t, ends(c, ctx, client.All()), client.NotApplied, context.Canceled)
		require.Equal(t, time.Hour, time.Since(began))
		require.Less(t, len(s.asked), 3*7200)
		require.NoError(t, c.Close())

		// It ends when its caller stops iterating.
		s = newWatchScript(t, synced(10)+change(11)+"hang")
		c = s.open(t)
		for range c.Watch(t.Context(), client.All()) {
			break
		}
		require.NoError(t, c.Close())

		// It ends with the client, which may be closed inside the loop.
		s = newWatchScript(t, synced(10)+"hang")
		c = s.open(t)
		var last error
		for _, err := range c.Watch(t.Context(), client.All()) {
			last = err
			require.NoError(t, c.Close())
		}
		requireError(t, last, client.NotApplied, client.ErrClosed)
		s = newWatchScript(t, "hang")
		c = s.open(t)
		time.AfterFunc(time.Second, func() { c.Close() })
		requireError(t, ends(c, t.Context(), client.All()), client.NotApplied, client.ErrClosed)

		// It ends at a frame that is larger than it may be.
		s = newWatchScript(t, synced(10)+changeTo(strings.Repeat("v", 2<<20), 11))
		c = s.open(t)
		e := requireError(t, ends(c, t.Context(), client.All()), client.NotApplied, client.ErrTooLarge)
		require.EqualValues(t, 1<<20, e.Limit)

		// It ends before it has started.
		asked := len(s.asked)
		requireError(t, ends(c, t.Context(), client.KeyRange{}), client.NotApplied, client.ErrBadRequest)
		requireError(t, ends(c, t.Context(), client.Key("")), client.NotApplied, client.ErrBadRequest)
		requireError(t, ends(c, t.Context(), client.All(), client.FromRevision(0)), client.NotApplied, client.ErrBadRequest)
		requireError(t, ends(c, t.Context(), client.All(), client.FromRevision(1), client.Initial()), client.NotApplied, client.ErrBadRequest)
		require.Len(t, s.asked, asked)
		require.NoError(t, c.Close())
	})
}

package conformance

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// longCall is a stream or a wait that all clients have. The Go client's own tests cover those that only it has.
type longCall struct {
	// sender is the name of the source file that sends it in TypeScript, and usually in Python.
	sender string
	// pattern matches the URL and the body of its request.
	pattern string
	// streams is set if one response delivers many events.
	streams bool
	// start returns a function that blocks until the next event, and one that causes an event.
	start func(s *scene) (await func() error, cause func())
}

var longCalls = []longCall{
	{sender: "watch", pattern: "^/v1/watch", streams: true, start: func(s *scene) (func() error, func()) {
		before := s.http("PUT", "/v1/kv/"+s.id, 0).(object)
		watch := s.must(call{On: s.client, Method: "watch", Options: object{"key": s.id, "after": before["revision"]}})
		return func() error { return s.do(call{On: watch, Method: "next"}) }, func() { s.http("PUT", "/v1/kv/"+s.id, 1) }
	}},
	{sender: "lock", pattern: `"wait": ?"[1-9]`, start: func(s *scene) (func() error, func()) {
		held := s.must(call{On: s.open(s.member), Method: "lock", Args: []any{s.id}, Options: object{"ttl": plain(60)}})
		await := func() error {
			return s.do(call{On: s.client, Method: "lock", Args: []any{s.id}, Options: object{"ttl": plain(120), "wait": plain(240)}})
		}
		return await, func() { s.must(call{On: held, Method: "release"}) }
	}},
	{sender: "pages", pattern: "count_only", start: func(s *scene) (func() error, func()) {
		options := object{"where": []any{[]any{"/n", "is_null"}}}
		return func() error { return s.do(call{On: s.client, Method: "count", Args: []any{s.id}, Options: options}) }, func() {}
	}},
	{sender: "worker", pattern: "/receive", start: func(s *scene) (func() error, func()) {
		producer, stop := s.open(s.member), make(chan struct{})
		received := sync.OnceFunc(func() { close(stop) })
		await := func() error {
			// The hung member may have received the job, which then returns after its visibility timeout.
			return s.do(call{
				On: s.client, Method: "work", Args: []any{s.id}, Options: object{"visibility": plain(2)}, cancel: stop,
				function: func(any) (any, *failure) { received(); return nil, nil },
			})
		}
		return await, func() { s.must(call{On: producer, Method: "enqueue", Args: []any{s.id, plain(1)}}) }
	}},
}

// scene is one long call of one client, which reaches the member through a front.
type scene struct {
	t          *testing.T
	ctx        context.Context
	driver     driver
	member, id string
	client     any
}

func (s *scene) do(c call) error {
	_, err := s.driver.do(s.ctx, c)
	return err
}

func (s *scene) must(c call) any {
	result, err := s.driver.do(s.ctx, c)
	require.NoError(s.t, err)
	return result
}

func (s *scene) open(endpoints string) any {
	client := s.must(call{Method: "open", Args: []any{endpoints}, Options: object{"timeout": plain(patience.Seconds())}})
	s.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, _ = s.driver.do(ctx, call{On: client, Method: "close"}) // its members may be gone
	})
	return client
}

func (s *scene) http(method, path string, body any) any {
	result, err := (&run{ctx: s.ctx, member: s.member}).http(method, path, body)
	require.NoError(s.t, err)
	return result
}

func (s *scene) await(event <-chan struct{}, failure string) {
	select {
	case <-event:
	case <-s.ctx.Done():
		s.t.Fatal(failure)
	}
}

func TestLongCallsLeaveOnlyAHungMember(t *testing.T) {
	member := startCluster(t, 1).URLs()[0]
	target, err := url.Parse(member)
	require.NoError(t, err)
	// The scenes mostly wait, so they all run at once, whatever -parallel says.
	var scenes sync.WaitGroup
	defer scenes.Wait()
	for _, client := range clients {
		driver := startDriver(t, client)
		for _, long := range longCalls {
			play := func(name string, f *front, balanced bool, script func(*scene, longCall, *front)) {
				scenes.Go(func() {
					t.Run(fmt.Sprintf("%s/%s/balanced=%t/%s", long.sender, name, balanced, client), func(t *testing.T) {
						ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
						defer cancel()
						f.member, f.pattern = target, regexp.MustCompile(long.pattern)
						s := &scene{t: t, ctx: ctx, driver: driver, member: member, id: strings.ToLower(rand.Text())}
						s.client = s.open(f.start(t, balanced))
						script(s, long, f)
					})
				})
			}
			for _, balanced := range []bool{false, true} {
				play("hung before the response", &front{hangsAtOnce: true}, balanced, (*scene).hang)
				play("hung during the response", &front{}, balanced, (*scene).hang)
				if long.streams {
					play("slow member", &front{prepares: 6 * time.Second}, balanced, (*scene).receive)
				}
			}
			if long.streams { // with several endpoints, a probe that a busy machine delays could move the stream
				play("slow reader", &front{}, true, (*scene).readSlowly)
			}
		}
	}
}

// receive requires that a call gets its event.
func (s *scene) receive(long longCall, _ *front) {
	await, cause := long.start(s)
	cause()
	require.NoError(s.t, await())
}

// readSlowly requires that a stream stays open while its reader pauses for longer than a member may be silent.
func (s *scene) readSlowly(long longCall, f *front) {
	await, cause := long.start(s)
	cause()
	require.NoError(s.t, await())
	cause()
	time.Sleep(time.Second) // a hedged request may still be on its way
	requests := f.requests.Load()
	time.Sleep(11 * time.Second)
	require.NoError(s.t, await())
	require.Equal(s.t, requests, f.requests.Load())
}

// hang requires that a call gets its event from another member after its own has begun to hang.
func (s *scene) hang(long longCall, f *front) {
	await, cause := long.start(s)
	var err error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		err = await()
	}()
	s.await(f.caught, "the request was never sent")
	if !f.hangsAtOnce {
		time.Sleep(500 * time.Millisecond) // lets the response begin; if it has not, this repeats the other case
		f.hangs.Store(true)
	}
	cause()
	s.await(ended, "the call is still at the hung member")
	require.NoError(s.t, err)
}

func TestEveryLongCallIsTested(t *testing.T) {
	// These files only pass on the wait or the stream of another.
	want := []string{"api", "client", "request", "calls"}
	for _, long := range longCalls {
		want = append(want, long.sender)
	}
	for glob, sends := range map[string]string{
		"../../sdk/typescript/src/*.js": `\bstream: true|(?m:^[^/*\n]*[{, ] ?wait[,:] )`,
		"../../sdk/python/trivet/*.py":  `\bstream=True|\bwait=`,
	} {
		paths, err := filepath.Glob(glob)
		require.NoError(t, err)
		var found []string
		for _, path := range paths {
			source, err := os.ReadFile(path)
			require.NoError(t, err)
			if regexp.MustCompile(sends).Match(source) {
				found = append(found, strings.TrimPrefix(strings.TrimSuffix(filepath.Base(path), filepath.Ext(path)), "_"))
			}
		}
		require.Contains(t, found, "watch")
		require.Subset(t, want, found, "a file that sends a stream or a wait needs an entry in longCalls")
	}
}

package httpapi

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// Each watch is due once per interval, even as others join and leave, and few are due at once.
func TestProgressFramesAreStaggeredAcrossTheProgressInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const interval = 9 * time.Second
		p := newProgress(interval, func() bool { return true })
		leaves := map[*watchStream]func(){}
		join := func(n int) {
			for range n {
				ws := new(watchStream)
				leaves[ws] = p.join(ws)
			}
		}
		leaveAll := func(until int) {
			for ws, leave := range leaves {
				if len(leaves) == until {
					return
				}
				leave()
				delete(leaves, ws)
			}
		}
		join(5000)
		for range 3 {
			times := map[*watchStream]int{}
			for range p.slots {
				synctest.Sleep(p.tick)
				due := 0
				for ws := range leaves {
					if ws.takeDue() {
						times[ws]++
						due++
					}
				}
				require.Less(t, due, len(leaves)/10, "at the same moment")
			}
			for ws := range leaves {
				require.Equal(t, 1, times[ws])
			}
			leaveAll(len(leaves) / 2)
			join(100)
		}
		leaveAll(0)
		join(1) // the goroutine starts again
		for ws := range leaves {
			synctest.Sleep(interval)
			require.True(t, ws.takeDue())
		}
		leaveAll(0)
	}) // the goroutine ends with the last watch, which synctest checks
}

// A member without a leader tells all current and new watches, but not during a brief election.
func TestProgressFramesAreDueOnceAfterASustainedLeaderLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var led atomic.Bool
		led.Store(true)
		p := newProgress(1000*time.Hour, led.Load)
		var all []*watchStream
		join := func() {
			ws := new(watchStream)
			leave := p.join(ws)
			t.Cleanup(leave)
			all = append(all, ws)
		}
		due := func() (n int) {
			synctest.Wait()
			for _, ws := range all {
				if ws.takeDue() {
					n++
				}
			}
			return n
		}
		for range 10 {
			join()
		}
		led.Store(false)
		time.Sleep(leaderlessFor / 2)
		led.Store(true)
		time.Sleep(time.Second)
		require.Zero(t, due(), "that was an election")
		led.Store(false)
		time.Sleep(leaderlessFor + 2*leaderCheckInterval)
		require.Equal(t, 10, due())
		join()
		require.Equal(t, 1, due())
		time.Sleep(time.Minute)
		require.Zero(t, due(), "it is told once")
		led.Store(true)
		time.Sleep(2 * leaderCheckInterval)
		join()
		require.Zero(t, due())
	})
}

// In protobuf this is a progress frame with a problem. JSON watches get none, because their clients take
// progress as a sign of health.
func TestProtobufProgressFramesReportAMissingLeader(t *testing.T) {
	synctest.Test(t, progressNamesTheProblem)
}

func progressNamesTheProblem(t *testing.T) {
	node := newSoloNode()
	d := openVirtualDoor(t, node, Config{ProgressInterval: 5 * time.Millisecond})
	node.put(t, "k", "v")
	node.leaderless.Store(true)
	lines, frames := d.watch("key=k"), d.watch("key=k", "Accept: application/x-protobuf")
	before := node.data.Revision()
	for {
		f := protoFrame(t, frames.in)
		if f.Problem != nil {
			require.Equal(t, trivetpb.WatchFrame_PROGRESS, f.Type)
			require.Equal(t, before, f.Revision)
			require.Equal(t, trivetpb.Code_NO_LEADER, f.Problem.Code)
			break
		}
	}
	synctest.Wait()
	// No other frames follow until a leader is known.
	node.put(t, "other", "")
	for range 100 {
		require.NotNil(t, protoFrame(t, frames.in).Problem)
	}
	node.put(t, "k", "w")
	f := lines.next()
	for ; f.Type != "change"; f = lines.next() {
		require.LessOrEqual(t, f.Revision, before)
	}
	node.leaderless.Store(false)
	require.Equal(t, "progress", lines.next().Type)
}

// Progress frames are not chunked if the response is not.
func TestWatchOverHTTP10GetsUnchunkedProgressFrames(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{ProgressInterval: 5 * time.Millisecond})
	c := d.dial()
	c.send("GET /v1/watch?key=k HTTP/1.0\r\n\r\n")
	resp, err := http.ReadResponse(c.in, nil)
	require.NoError(t, err)
	require.Empty(t, resp.TransferEncoding)
	w := &watchReader{t: t, resp: resp, in: c.in}
	require.Equal(t, "synced", w.next().Type)
	for range 3 {
		require.Equal(t, "progress", w.next().Type)
	}
	d.node.put(t, "k", "v")
	require.Equal(t, "v", w.nextChange().Events[0].Value)
}

// An in-process caller gets progress frames too.
func TestWatchViaServeHTTPSendsProgressFrames(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{ProgressInterval: 5 * time.Millisecond})
	ctx, cancel := context.WithCancel(context.Background())
	r := httptest.NewRequest("GET", "/v1/watch", nil).WithContext(ctx)
	read, write := io.Pipe()
	rec := httptest.NewRecorder()
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.srv.ServeHTTP(pipeWriter{rec, write}, r)
	}()
	w := &watchReader{t: t, resp: &http.Response{Header: http.Header{}}, in: bufio.NewReader(read)}
	require.Equal(t, "synced", w.next().Type)
	for range 3 {
		require.Equal(t, "progress", w.next().Type)
	}
	cancel()
	read.Close()
	<-done
}

// pipeWriter is a response whose body can be read while it is written.
type pipeWriter struct {
	http.ResponseWriter
	body io.Writer
}

func (w pipeWriter) Write(b []byte) (int, error) { return w.body.Write(b) }

// smallBuffers is a listener whose connections have small send buffers.
type smallBuffers struct{ net.Listener }

func (l smallBuffers) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err == nil {
		err = nc.(*net.TCPConn).SetWriteBuffer(4096)
	}
	return nc, err
}

// The unsent rest of a progress frame precedes all other output, and a client that never reads it is
// disconnected.
func TestPartlySentWatchProgressFrameIsCompletedFirstOrTimesOut(t *testing.T) {
	// The first write must also meet the short timeout.
	for _, timeout := range []time.Duration{time.Minute, 500 * time.Millisecond} {
		t.Run(fmt.Sprint(timeout), func(t *testing.T) {
			d := openDoor(t, newSoloNode(), Config{ProgressInterval: 50 * time.Microsecond, WriteTimeout: timeout})
			l, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			served := make(chan error, 1)
			go func() { served <- d.srv.Serve(smallBuffers{l}) }()
			t.Cleanup(func() {
				require.NoError(t, d.srv.Close())
				require.NoError(t, <-served)
			})
			nc, err := net.Dial("tcp", l.Addr().String())
			require.NoError(t, err)
			defer nc.Close()
			require.NoError(t, nc.(*net.TCPConn).SetReadBuffer(4096))
			require.NoError(t, nc.SetDeadline(time.Now().Add(20*time.Second)))
			_, err = io.WriteString(nc, "GET /v1/watch?key=k HTTP/1.1\r\nHost: x\r\n\r\n")
			require.NoError(t, err)
			if timeout < time.Second {
				_, err = io.ReadFull(nc, make([]byte, 1)) // it has begun
				require.NoError(t, err)
				require.Eventually(t, func() bool { return d.srv.watching.Used() == 0 }, waitAtMost, waitStep)
				return
			}
			// The handler is awake, and stays so: it is writing what was left.
			require.Eventually(t, d.stuck, waitAtMost, 20*waitStep)
			d.node.put(t, "k", strings.Repeat("v", 10_000))
			resp, err := http.ReadResponse(bufio.NewReader(nc), nil)
			require.NoError(t, err)
			w := &watchReader{t: t, resp: resp, in: bufio.NewReader(resp.Body)}
			require.Equal(t, "synced", w.next().Type)
			require.Len(t, w.nextChange().Events[0].Value, 10_000)
			require.Equal(t, "progress", w.next().Type)
		})
	}
}

// stuck reports whether some watch is awake with progress due at every check.
func (d *door) stuck() bool {
	for range 3 {
		if !d.awake() {
			return false
		}
	}
	return true
}

func (d *door) awake() bool {
	p := d.srv.progress
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, slot := range p.slots {
		for _, ws := range slot {
			ws.mu.Lock()
			awake := !ws.asleep && ws.due
			ws.mu.Unlock()
			if awake {
				return true
			}
		}
	}
	return false
}

// Progress that becomes due while a handler is on its way to sleep keeps it awake.
func TestPendingProgressFrameKeepsTheHandlerAwake(t *testing.T) {
	ws := &watchStream{c: &call{r: &http.Request{ProtoMajor: 1}}, wakeup: make(chan struct{}, 1)}
	require.False(t, ws.takeDue())
	ws.progressDue(new(directWriter))
	ws.sleep()
	<-ws.wakeup
	ws.wake()
	require.True(t, ws.takeDue())
	require.False(t, ws.takeDue())
}

package h2

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"trivet/internal/bufpool"
)

func TestMain(m *testing.M) {
	bufpool.Overwrite = true
	m.Run()
}

var options = Options{
	MaxStreams: 3, MaxHeaderBytes: 1000, StreamWindow: 4 * frameBytes, ConnWindow: 8 * frameBytes, UnsentBytes: frameBytes,
	PrefaceTime: time.Second, WriteTime: time.Minute, IdleTime: time.Hour, PingPause: 50 * time.Millisecond,
}

// peer is a client that sends the frames it is told to, and the Protocol at the other end. Time is virtual.
type peer struct {
	*http2.Framer
	t      *testing.T
	nc     net.Conn
	server *Server
	frames chan string
	calls  map[uint32]*call
	over   chan struct{} // calls last until it is closed
}

type call struct {
	Stream
	over   chan struct{}
	closed int
}

func (c *call) Receive([]byte) {}
func (c *call) ReceiveEnd()    {}
func (c *call) Closed()        { c.closed++ }
func (c *call) Serve()         { <-c.over }

func (p *peer) Open(c *Conn, _ *Head) {
	s := &call{over: p.over}
	c.Accept(&s.Stream, s)
	p.calls[s.id] = s
	s.Start()
}

func withPeer(t *testing.T, test func(p *peer)) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		p := &peer{
			Framer: http2.NewFramer(theirs, theirs), t: t, nc: theirs, server: NewServer(options),
			frames: make(chan string, 100), calls: map[uint32]*call{}, over: make(chan struct{}),
		}
		p.AllowIllegalWrites = true
		p.server.Take(ours, []byte(http2.ClientPreface), p)
		go p.read()
		defer func() {
			theirs.Close()
			close(p.over)
			for range p.frames {
			}
			require.NoError(t, p.server.Shutdown(context.Background()))
			for _, c := range p.calls {
				require.Equal(t, 1, c.closed)
			}
		}()
		p.hears("SETTINGS 0 18; WINDOW_UPDATE 0 65537")
		test(p)
	})
}

func (p *peer) read() {
	defer close(p.frames)
	for {
		f, err := p.ReadFrame()
		if err != nil {
			p.frames <- "closed"
			return
		}
		id, what := f.Header().StreamID, any(f.Header().Length)
		switch f := f.(type) {
		case *http2.WindowUpdateFrame:
			what = f.Increment
		case *http2.RSTStreamFrame:
			what = f.ErrCode
		case *http2.GoAwayFrame:
			id, what = f.LastStreamID, f.ErrCode
		case *http2.PingFrame:
			what = f.Data[0]
		}
		p.frames <- fmt.Sprint(f.Header().Type, id, what)
	}
}

// hears requires that these frames have come since its last call, and no others.
func (p *peer) hears(want string) {
	p.t.Helper()
	synctest.Wait()
	var got []string
	for len(p.frames) > 0 {
		got = append(got, <-p.frames)
	}
	require.Equal(p.t, want, strings.Join(got, "; "))
}

func (p *peer) open(id uint32) *call {
	_ = p.WriteHeaders(http2.HeadersFrameParam{StreamID: id, EndHeaders: true})
	synctest.Wait()
	return p.calls[id]
}

// send sends so many full frames.
func (p *peer) send(id uint32, frames int) {
	for range frames {
		_ = p.WriteData(id, false, make([]byte, frameBytes))
	}
}

// do runs f as a handler would.
func (c *call) do(f func()) {
	go func() {
		c.conn.Lock()
		defer c.conn.Unlock()
		f()
		c.conn.Flush()
	}()
}

// The peer may send more only as far as what it sent was consumed, or its stream has ended.
func TestWindowsOfThePeer(t *testing.T) {
	withPeer(t, func(p *peer) {
		c := p.open(1)
		p.send(1, 4)
		p.hears("")
		c.do(func() { c.Consumed(2 * frameBytes) })
		p.hears("WINDOW_UPDATE 1 32768; WINDOW_UPDATE 0 32768")
		p.send(1, 3)
		p.hears("RST_STREAM 1 FLOW_CONTROL_ERROR; WINDOW_UPDATE 0 81920")
		c.do(func() { c.Consumed(2 * frameBytes) })
		p.hears("")
		for _, id := range []uint32{3, 5, 7} {
			p.open(id)
			p.send(id, 3)
		}
		synctest.Wait()
		require.Equal(t, "GOAWAY 7 FLOW_CONTROL_ERROR", <-p.frames)
	})
}

func TestDataWaitsForItsWindows(t *testing.T) {
	withPeer(t, func(p *peer) {
		c := p.open(1)
		initial := func(n uint32) { _ = p.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: n}) }
		initial(10)
		p.hears("SETTINGS 0 0")
		sent := make(chan bool, 1)
		c.do(func() {
			sent <- c.Data(nil, [][]byte{{1}, nil, make([]byte, 1<<20)}, true, time.Now().Add(time.Second))
		})
		p.hears("DATA 1 10")
		initial(5)
		_ = p.WriteWindowUpdate(1, 7)
		p.hears("SETTINGS 0 0; DATA 1 2")
		_ = p.WriteWindowUpdate(1, 1<<20)
		p.hears("DATA 1 16384; DATA 1 16384; DATA 1 16384; DATA 1 16371")
		_ = p.WriteWindowUpdate(0, 3)
		p.hears("DATA 1 3")
		require.False(t, <-sent)
		p.hears("RST_STREAM 1 CANCEL")
	})
}

// Streams are limited, and so are the calls of those that were reset (CVE-2023-44487).
func TestTooManyStreams(t *testing.T) {
	for reset, most := range map[bool]int{false: options.MaxStreams, true: 2 * options.MaxStreams} {
		withPeer(t, func(p *peer) {
			id := uint32(1)
			for ; id < 100 && p.open(id) != nil; id += 2 {
				if reset {
					_ = p.WriteRSTStream(id, http2.ErrCodeCancel)
				}
			}
			require.Len(t, p.calls, most)
			p.hears(fmt.Sprint("RST_STREAM ", id, " REFUSED_STREAM"))
		})
	}
}

func TestBrokenRulesEndTheConnection(t *testing.T) {
	for _, c := range []struct {
		code string
		send func(p *peer)
	}{
		{"PROTOCOL_ERROR", func(p *peer) { p.open(2) }},
		{"PROTOCOL_ERROR", func(p *peer) { p.send(1, 1) }},
		{"PROTOCOL_ERROR", func(p *peer) { _ = p.WriteSettings(http2.Setting{ID: http2.SettingMaxFrameSize, Val: 1}) }},
		{"FLOW_CONTROL_ERROR", func(p *peer) { _ = p.WriteWindowUpdate(0, largest) }},
		{"FRAME_SIZE_ERROR", func(p *peer) { _ = p.WriteData(1, false, make([]byte, frameBytes+1)) }},
		{"COMPRESSION_ERROR", func(p *peer) { _ = p.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0xfe}}) }},
		{"ENHANCE_YOUR_CALM", func(p *peer) { // header fields without an end (CVE-2023-45288)
			_ = p.WriteHeaders(http2.HeadersFrameParam{StreamID: 1})
			for range 2 * frameBytes {
				_ = p.WriteContinuation(1, false, nil)
			}
		}},
	} {
		withPeer(t, func(p *peer) {
			c.send(p)
			p.hears("GOAWAY 0 " + c.code + "; closed")
		})
	}
}

// An idle connection is given up, and a stream that begins at that moment is served.
func TestAnIdleConnection(t *testing.T) {
	withPeer(t, func(p *peer) {
		answer := func(c *call) { c.do(func() { c.Headers([]hpack.HeaderField{{Name: ":status", Value: "200"}}, true) }) }
		c := p.open(1)
		time.Sleep(options.IdleTime * 5 / 2)
		answer(c)
		time.Sleep(options.IdleTime - 1)
		p.hears("HEADERS 1 1; RST_STREAM 1 NO_ERROR")
		time.Sleep(time.Nanosecond)
		p.hears("GOAWAY 2147483647 NO_ERROR")
		c = p.open(3)
		time.Sleep(time.Minute)
		p.open(5)
		p.hears("GOAWAY 3 NO_ERROR; RST_STREAM 5 REFUSED_STREAM")
		answer(c)
		time.Sleep(lingerTime)
		p.hears("HEADERS 3 1; RST_STREAM 3 NO_ERROR; closed")
	})
}

// Who is answered early is told later to send no more, unless it has stopped by itself.
func TestAnEarlyAnswer(t *testing.T) {
	withPeer(t, func(p *peer) {
		for _, id := range []uint32{1, 3, 5} {
			time.Sleep(time.Millisecond)
			c := p.open(id)
			c.do(func() { c.Headers(nil, true) })
			p.hears(fmt.Sprint("HEADERS ", id, " 0"))
		}
		c := p.open(7)
		c.do(func() { c.Headers(nil, true) })
		p.hears("HEADERS 7 0; RST_STREAM 7 NO_ERROR") // only so many are remembered
		_ = p.WriteData(3, true, nil)
		time.Sleep(2 * unwantedTime)
		p.hears("RST_STREAM 1 NO_ERROR; RST_STREAM 5 NO_ERROR")
		_ = p.WriteHeaders(http2.HeadersFrameParam{StreamID: 3, BlockFragment: []byte{0x82}, EndHeaders: true})
		synctest.Wait()
		require.Equal(t, "GOAWAY 7 PROTOCOL_ERROR", <-p.frames, "an id is used once")
	})
}

// Streams that wait for the connection go on in order, also if one's own window is used up.
func TestStreamsTakeTurns(t *testing.T) {
	withPeer(t, func(p *peer) {
		for i, size := range []int{firstWindow + 10, 2, 3} {
			c := p.open(uint32(2*i + 1))
			_ = p.WriteWindowUpdate(c.id, 1)
			synctest.Wait()
			c.do(func() { c.Data(make([]byte, size), nil, false, time.Time{}) })
			synctest.Wait()
		}
		p.hears("DATA 1 16384; DATA 1 16384; DATA 1 16384; DATA 1 16383")
		_ = p.WriteWindowUpdate(0, 4)
		p.hears("DATA 1 1; DATA 3 2; DATA 5 1")
	})
}

// The turn is not lost with a stream that cannot use it.
func TestTheTurnIsPassedOn(t *testing.T) {
	for _, spoil := range []func(*call){(*call).end, func(c *call) { c.window = 0 }} {
		withPeer(t, func(p *peer) {
			first, second := p.open(1), p.open(3)
			for _, c := range []*call{first, second} {
				c.do(func() {
					c.conn.window = 0
					c.Data([]byte{1}, nil, false, time.Time{})
				})
				synctest.Wait()
			}
			first.do(func() {
				_ = first.conn.grow(0, 1)
				spoil(first)
			})
			p.hears("DATA 3 1")
		})
	}
}

func TestOldHeadsAreNotKept(t *testing.T) {
	withPeer(t, func(p *peer) {
		_ = p.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0x82, 0x84}, EndHeaders: true})
		require.Equal(t, make([]hpack.HeaderField, 2), p.open(3).conn.head.Fields[:2])
	})
}

func TestWorkersThatAreNotNeededEnd(t *testing.T) {
	withPeer(t, func(p *peer) {
		idle := func() int {
			p.server.workers.mu.Lock()
			defer p.server.workers.mu.Unlock()
			return len(p.server.workers.idle)
		}
		require.Equal(t, 1, idle())
		time.Sleep(3 * dismissTime)
		require.Zero(t, idle())
	})
}

// Whatever a peer sends, each of its streams is closed once, and the connection ends with it.
func FuzzFrames(f *testing.F) {
	var seed strings.Builder
	frames := http2.NewFramer(&seed, nil)
	_ = frames.WriteSettings(http2.Setting{ID: http2.SettingHeaderTableSize})
	_ = frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0x82}})
	_ = frames.WriteContinuation(1, true, []byte{0x84})
	_ = frames.WriteDataPadded(1, true, []byte("a"), []byte{0})
	_ = frames.WriteWindowUpdate(1, 1)
	_ = frames.WriteRSTStream(1, http2.ErrCodeCancel)
	f.Add(seed.String())
	f.Fuzz(func(t *testing.T, sent string) {
		withPeer(t, func(p *peer) { _, _ = io.WriteString(p.nc, sent) })
	})
}

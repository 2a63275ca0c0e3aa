package h2

import (
	"testing"
	"time"

	"golang.org/x/net/http2"
)

func TestEveryPingIsAnsweredAndFrequentOnesLater(t *testing.T) {
	withPeer(t, func(p *peer) {
		ping := func(n byte) { _ = p.WritePing(false, [8]byte{n}) }
		ping(1)
		ping(2)
		time.Sleep(options.PingPause - 1)
		p.hears("PING 0 1")
		time.Sleep(time.Nanosecond)
		p.hears("PING 0 2")
		ping(3)
		ping(4)
		p.hears("PING 0 3; PING 0 4") // only one waits

		ping(5)
		_ = p.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize})
		c := p.open(1)
		p.hears("SETTINGS 0 0")
		c.SetBulk(true)
		c.SetBulk(false)
		c.do(func() { c.Data([]byte{1}, nil, false, time.Time{}) })
		p.hears("PING 0 5") // a window is used up
		ping(6)
		p.hears("PING 0 6")
	})
}

func TestABulkStreamHurriesNoPing(t *testing.T) {
	withPeer(t, func(p *peer) {
		_ = p.WritePing(false, [8]byte{1})
		_ = p.WritePing(false, [8]byte{2})
		_ = p.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize})
		c := p.open(1)
		c.do(func() {
			c.SetBulk(true)
			c.Data([]byte{1}, nil, false, time.Time{})
		})
		p.hears("PING 0 1; SETTINGS 0 0")
		time.Sleep(options.PingPause)
		p.hears("PING 0 2")
	})
}

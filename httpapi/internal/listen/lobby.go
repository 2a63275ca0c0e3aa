package listen

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"time"

	"trivet/internal/tlsconn"
)

const (
	// healthCheckProtocol marks a health check over TLS, whose request is not visible before the handshake.
	// The client offers it by ALPN, beside the protocol that it speaks.
	healthCheckProtocol = "trivet-health"
	// maxLobbyWait is how long a connection may wait in a full lobby before it is closed.
	maxLobbyWait = 2 * time.Second
	// peekBytes is how much of a new connection's data is examined. It is enough for a TLS ClientHello.
	peekBytes = 2048
)

// sockets gives access to connections that are accepted, but unknown to Go's runtime, which would take
// several more system calls for each.
type sockets interface {
	// accept returns false if no connection is queued.
	accept() (fd int, from netip.Addr, ok bool)
	// peek returns the first bytes without consuming them; none if they have not arrived.
	peek(fd int, buf []byte) []byte
	// closed reports for each connection whether its client has closed it.
	closed(fds []int) []bool
	// open converts fd to a connection. It takes ownership of fd, even if it fails.
	open(fd int) (net.Conn, error)
	drop(fd int)
}

// lobby holds a listener's new connections during an overload (overload.go). Each has a connection slot.
//
// The newest are admitted first, because the oldest would time out before their response. A connection is
// admitted at once if its first bytes show a request that is not short (Config.IsShort), such as a health check
// or a watch.
type lobby struct {
	l       *listener
	sockets sockets
	waiting []arrival // oldest first
	// bySource counts the waiting connections of each client address.
	bySource map[netip.Addr]int
	churn    churn
	peeked   [peekBytes]byte
}

type arrival struct {
	fd   int
	from netip.Addr
	at   time.Time
	// examined is set once the first bytes were seen, or none have arrived within StaleAfter.
	examined bool
}

// interval is one paceInterval, over which the CPU and the outcomes of requests are measured.
type interval struct {
	began  time.Time
	slept  time.Duration // how long its ticks would have taken with an idle CPU
	before outcomes      // the counts when it began
	// admittedLoneSource is set once it has admitted a connection that was the only one from its address.
	admittedLoneSource bool
}

// window is one overloadWindow, at whose end the lobby decides whether it is still needed.
type window struct {
	ends            time.Time
	abandonedBefore int64 // overload.abandoned when it began
	cpuWasSaturated bool
}

// overloaded reports whether the window had both signs of overload, given the current overload.abandoned.
func (w window) overloaded(abandoned int64) bool {
	return w.cpuWasSaturated && abandoned-w.abandonedBefore >= overloadAbandoned
}

// admission is the state of one run of a lobby.
type admission struct {
	interval interval
	window   window
	rate     pace
	// credit is the number of connections that may be admitted now. It is 0 until the first interval has
	// measured the CPU.
	credit pace
}

// run serves the listener until the overload is over or the listener is closed.
func (b *lobby) run() {
	srv := b.l.srv
	srv.overload.lobbies.Add(1)
	defer srv.overload.lobbies.Add(-1)
	start := time.Now()
	a := admission{
		interval: interval{began: start, before: srv.overload.outcomes()},
		window:   window{ends: start.Add(overloadWindow), abandonedBefore: srv.overload.abandoned.Load()},
		rate:     unpaced,
	}
	for {
		select {
		case <-b.l.closed:
			b.remove(func(int) bool { return true }, b.drop)
			return
		default:
		}
		b.fill(time.Now())
		now := time.Now()
		if now.Sub(a.interval.began) >= paceInterval {
			if overloaded := b.endInterval(&a, now); !overloaded {
				b.remove(func(int) bool { return true }, b.admit)
				return
			}
		}
		b.remove(b.exempt(now), b.admit)
		if !a.interval.admittedLoneSource {
			a.interval.admittedLoneSource = b.admitNewest(1, b.isLoneSource) > 0
		}
		a.credit -= pace(b.admitNewest(int(a.credit), func(arrival) bool { return true }))
		if delaysMany := a.rate < unpaced && len(b.waiting) > overloadAbandoned; delaysMany {
			srv.overloadWarning.Do(func() {
				srv.cfg.Logger.Warn("this member is short of CPU and clients are timing out; new connections wait until open ones are served promptly")
			})
		}
		tick()
		a.interval.slept += lobbyTick
	}
}

// endInterval adjusts the pace, drops abandoned connections and begins the next interval. It reports whether the
// overload continues.
func (b *lobby) endInterval(a *admission, now time.Time) (overloaded bool) {
	signs := &b.l.srv.overload
	counts, saturated := signs.outcomes(), cpuSaturated(a.interval.slept, now.Sub(a.interval.began))
	ended := counts.since(a.interval.before)
	b.churn.endInterval(ended)
	a.rate = a.rate.next(saturated && b.churn.matters(len(b.waiting)), ended)
	a.credit = min(a.credit+a.rate, max(a.rate, 1))
	a.interval = interval{began: now, before: counts}
	a.window.cpuWasSaturated = a.window.cpuWasSaturated || saturated
	b.dropAbandoned(now)
	if now.After(a.window.ends) {
		abandoned := signs.abandoned.Load()
		if !a.window.overloaded(abandoned) {
			return false
		}
		a.window = window{ends: now.Add(overloadWindow), abandonedBefore: abandoned}
	}
	return true
}

// isLoneSource reports whether no other connection from the same address is waiting. Such a client is not the
// cause of the overload, and may be a probe or an operator, so one is admitted per interval regardless of the pace.
func (b *lobby) isLoneSource(a arrival) bool { return b.bySource[a.from] == 1 }

// fill accepts the queued connections. If the lobby is full, they stay in the kernel's queue.
func (b *lobby) fill(now time.Time) {
	srv := b.l.srv
	capacity := max(srv.cfg.MaxConns/2, 1)
	if len(b.waiting) >= capacity {
		b.remove(func(i int) bool { return now.Sub(b.waiting[i].at) >= maxLobbyWait }, b.drop)
	}
	for len(b.waiting) < capacity {
		select {
		case srv.connSlots <- struct{}{}:
		default:
			return
		}
		fd, from, ok := b.sockets.accept()
		if !ok {
			<-srv.connSlots
			return
		}
		b.waiting = append(b.waiting, arrival{fd: fd, from: from, at: now})
		b.bySource[from]++
		b.churn.arrived++
	}
}

// exempt returns a function that reports whether a connection need not wait.
func (b *lobby) exempt(now time.Time) func(i int) bool {
	return func(i int) bool {
		a := &b.waiting[i]
		if a.examined {
			return false
		}
		first := b.sockets.peek(a.fd, b.peeked[:])
		a.examined = len(first) > 0 || now.Sub(a.at) >= StaleAfter
		return len(first) > 0 && !beginsShortRequest(first, b.l.srv.cfg.IsShort)
	}
}

// beginsShortRequest reports whether a connection's first bytes may be those of a short request.
func beginsShortRequest(first []byte, isShort func(target string) bool) bool {
	if tlsconn.Begins(first) {
		return !bytes.Contains(first, []byte(healthCheckProtocol))
	}
	_, rest, _ := bytes.Cut(first, []byte(" "))
	target, _, complete := bytes.Cut(rest, []byte(" "))
	return !complete || isShort(string(target))
}

// dropAbandoned closes the connections whose clients have left. A client that has closed only its sending half
// looks the same, so a connection is not dropped until it has waited for StaleAfter.
func (b *lobby) dropAbandoned(now time.Time) {
	fds := make([]int, len(b.waiting))
	for i, a := range b.waiting {
		fds[i] = a.fd
	}
	closed := b.sockets.closed(fds)
	b.remove(func(i int) bool { return closed[i] && now.Sub(b.waiting[i].at) >= StaleAfter }, func(a arrival) {
		b.l.srv.overload.abandoned.Add(1)
		b.drop(a)
	})
}

// admitNewest admits up to n connections that are eligible, and returns their number.
func (b *lobby) admitNewest(n int, eligible func(arrival) bool) (admitted int) {
	for i := len(b.waiting) - 1; i >= 0 && admitted < n; i-- {
		if a := b.waiting[i]; eligible(a) {
			b.waiting = slices.Delete(b.waiting, i, i+1)
			b.forget(a)
			b.admit(a)
			admitted++
		}
	}
	return admitted
}

// remove passes the selected connections to the callback, and takes them out of the lobby.
func (b *lobby) remove(selected func(i int) bool, then func(arrival)) {
	kept := b.waiting[:0]
	for i := range b.waiting {
		if selected(i) {
			b.forget(b.waiting[i])
			then(b.waiting[i])
		} else {
			kept = append(kept, b.waiting[i])
		}
	}
	b.waiting = kept
}

func (b *lobby) forget(a arrival) {
	if b.bySource[a.from]--; b.bySource[a.from] == 0 {
		delete(b.bySource, a.from)
	}
}

func (b *lobby) admit(a arrival) {
	nc, err := b.sockets.open(a.fd)
	if err != nil { // reset by the client, or out of file descriptors
		<-b.l.srv.connSlots
		return
	}
	b.l.serve(nc)
}

func (b *lobby) drop(a arrival) {
	b.sockets.drop(a.fd)
	<-b.l.srv.connSlots
	b.l.srv.cfg.Dropped()
}

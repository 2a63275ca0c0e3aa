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
	// lobbyPatience is how long a connection may wait in a full lobby before it is closed.
	lobbyPatience = 2 * time.Second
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
	// known is set once the first bytes were examined, or none have arrived within StaleAfter.
	known bool
}

// run serves the listener until the overload is over or the listener is closed.
func (b *lobby) run() {
	srv := b.l.srv
	signs := &srv.overload
	signs.lobbies.Add(1)
	defer signs.lobbies.Add(-1)
	var (
		rate, credit      = unpaced, pace(0) // no credit until the first interval has measured the CPU
		began, slept      = time.Now(), time.Duration(0)
		before            = signs.outcomes()
		abandoned, review = signs.abandoned.Load(), began.Add(overloadWindow)
		wasShort          = false // whether the CPU was short since abandoned was read
		loneSourceIsNext  = true
	)
	for {
		select {
		case <-b.l.closed:
			b.remove(func(int) bool { return true }, b.drop)
			return
		default:
		}
		b.fill(time.Now())
		now := time.Now()
		if took := now.Sub(began); took >= paceInterval {
			after, short := signs.outcomes(), shortOfCPU(slept, took)
			ended := after.since(before)
			b.churn.endInterval(ended)
			rate, wasShort = rate.next(short && b.churn.matters(len(b.waiting)), ended), wasShort || short
			b.dropAbandoned(now)
			if now.After(review) {
				n := signs.abandoned.Load()
				if !wasShort || n-abandoned < overloadAbandoned {
					b.remove(func(int) bool { return true }, b.admit)
					return
				}
				abandoned, review, wasShort = n, now.Add(overloadWindow), false
			}
			credit = min(credit+rate, max(rate, 1))
			began, slept, before, loneSourceIsNext = now, 0, after, true
		}
		b.remove(b.exempt(now), b.admit)
		// Admit one connection per interval from an address that has no other waiting. Such a client is not the
		// cause of the overload, and may be a probe or an operator.
		if loneSourceIsNext && b.admitNewest(1, func(a arrival) bool { return b.bySource[a.from] == 1 }) > 0 {
			loneSourceIsNext = false
		}
		credit -= pace(b.admitNewest(int(credit), func(arrival) bool { return true }))
		if rate < unpaced && len(b.waiting) > overloadAbandoned {
			srv.overloadWarning.Do(func() {
				srv.cfg.Logger.Warn("this member is short of CPU and clients are timing out; new connections wait until open ones are served promptly")
			})
		}
		tick()
		slept += lobbyTick
	}
}

// fill accepts the queued connections. If the lobby is full, they stay in the kernel's queue.
func (b *lobby) fill(now time.Time) {
	srv := b.l.srv
	most := max(srv.cfg.MaxConns/2, 1)
	if len(b.waiting) >= most {
		b.remove(func(i int) bool { return now.Sub(b.waiting[i].at) >= lobbyPatience }, b.drop)
	}
	for len(b.waiting) < most {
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
		if a.known {
			return false
		}
		first := b.sockets.peek(a.fd, b.peeked[:])
		a.known = len(first) > 0 || now.Sub(a.at) >= StaleAfter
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

package listen

import (
	"net/http"
	"runtime"
	"sync/atomic"
	"time"
)

// An HTTP/1.1 client that times out closes its connection, and opens another for its next request. Once a
// member responds later than the clients' deadline, every request therefore costs a new connection and a
// handshake, which leaves no CPU for responses. Rejecting the excess with 429 does not help enough: it costs a
// third as much as serving it.
//
// So while clients give up and the CPU is saturated, new connections wait in a lobby (lobby.go), where
// they cost three system calls. They are admitted as fast as the open ones still get prompt responses. That
// lets the member recover. To sustain its peak throughput, callers or a load balancer must limit their
// concurrent requests.

const (
	// The lobby is used while the CPU is saturated and clients abandon at least overloadAbandoned requests or
	// connections per overloadWindow.
	overloadAbandoned = 16
	overloadWindow    = time.Second
	// paceInterval is how often the pace is adjusted, and lobbyTick how often connections are accepted.
	paceInterval = 100 * time.Millisecond
	lobbyTick    = 20 * time.Millisecond
	// minPace keeps admitting two connections per second, however slow the responses are.
	minPace = 0.2
	// harmlessChurn is the number of new connections per delivered response below which all are admitted.
	harmlessChurn = 0.2
)

// overload collects the signs of overload. Among requests, it counts only short ones (Config.IsShort).
type overload struct {
	// abandoned counts the requests and new connections whose client has left without a response.
	abandoned atomic.Int64
	// lobbies counts the listeners that are using their lobby. finished, slow and wasted are updated only while
	// there is one.
	lobbies                atomic.Int32
	finished, slow, wasted atomic.Int64
}

// count records a short request that has ended.
func (o *overload) count(r *http.Request, took time.Duration) {
	slow := took >= StaleAfter
	if took < disconnectCheckDelay && o.lobbies.Load() == 0 {
		return
	}
	wasted := r.ProtoMajor != 2 && r.Context().Err() != nil
	if wasted {
		o.abandoned.Add(1)
	}
	if o.lobbies.Load() == 0 {
		return
	}
	o.finished.Add(1)
	if slow {
		o.slow.Add(1)
	}
	if wasted {
		o.wasted.Add(1)
	}
}

// outcomes counts short requests. The client of a wasted one left before the response.
type outcomes struct{ finished, slow, wasted int64 }

func (o *overload) outcomes() outcomes {
	return outcomes{o.finished.Load(), o.slow.Load(), o.wasted.Load()}
}

func (o outcomes) since(before outcomes) outcomes {
	return outcomes{o.finished - before.finished, o.slow - before.slow, o.wasted - before.wasted}
}

// abandonments detects a burst of abandoned requests. It belongs to one listener.
type abandonments struct {
	since time.Time
	count int64
}

// burst reports whether requests are being abandoned at the rate that indicates an overload. count is the
// current value of overload.abandoned.
func (a *abandonments) burst(now time.Time, count int64) bool {
	age, n := now.Sub(a.since), count-a.count
	if age >= overloadWindow {
		a.since, a.count = now, count
	}
	return n >= overloadAbandoned*int64(max(age/overloadWindow, 1))
}

// tick sleeps for lobbyTick. Any time beyond that is spent waiting for a CPU.
func tick() {
	time.Sleep(lobbyTick)
	runtime.Gosched() // a goroutine that a timer wakes runs ahead of the others, so yield to measure the run queue
}

// cpuSaturated reports whether ticks that should have taken slept took so much longer that the CPU must be
// saturated.
func cpuSaturated(slept, took time.Duration) bool { return slept < took*3/4 }

// cpuProbe measures the CPU in the background, so that no connection waits for the result. It belongs to
// one listener.
type cpuProbe struct {
	began time.Time
	took  atomic.Int64 // zero until the measurement has ended
}

// saturated reports whether the latest measurement is recent and found the CPU saturated, and starts the next one.
// While a measurement is still running, it reports whether it is already overdue.
func (p *cpuProbe) saturated(now time.Time) bool {
	age, took := now.Sub(p.began), time.Duration(p.took.Load())
	if took == 0 && !p.began.IsZero() {
		return cpuSaturated(paceInterval, age)
	}
	p.began = now
	p.took.Store(0)
	go func() {
		for range paceInterval / lobbyTick {
			tick()
		}
		p.took.Store(int64(time.Since(now)))
	}()
	return cpuSaturated(paceInterval, took) && age-took < overloadWindow
}

// churn counts the new connections and the delivered responses of about the last overloadWindow.
type churn struct{ arrived, delivered float64 }

func (c *churn) endInterval(o outcomes) {
	const kept = 1 - float64(paceInterval)/float64(overloadWindow)
	c.arrived, c.delivered = kept*c.arrived, kept*(c.delivered+float64(o.finished-o.wasted))
}

// matters reports whether new connections are a large part of the load. Otherwise the open ones saturate
// the member, and delaying new ones would only shut out their clients. A full lobby sees no arrivals, so
// the waiting connections count too.
func (c *churn) matters(waiting int) bool {
	return max(c.arrived, float64(waiting)) >= harmlessChurn*c.delivered
}

// pace is the number of connections to admit per paceInterval.
type pace float64

// unpaced admits every connection.
const unpaced pace = 1 << 20

// next returns the pace after an interval. overloaded says whether the CPU was saturated in it while new
// connections were a large part of the load. Slow responses lower the pace only in that case: during an election
// or with a slow disk, delaying connections would not help.
func (p pace) next(overloaded bool, o outcomes) pace {
	finished := pace(o.finished)
	switch {
	case !overloaded:
		return min(2*p+1, unpaced)
	case 2*o.slow > o.finished || 10*o.wasted > o.finished:
		return max(min(p, finished)/2, minPace)
	case p/2 <= finished && finished <= 2*p: // about one request per admitted connection, so the pace is what limits the load
		return min(1.25*p+0.5, unpaced)
	case p < max(2, finished/8):
		return p + 0.5
	}
	return min(p, max(2, finished))
}

package groupcommit

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/trivetpb"
)

const (
	// batchTime is how long each entry of a traffic takes, and trafficTime for how long its callers write.
	batchTime   = time.Millisecond
	trafficTime = 2 * time.Second
)

// traffic is callers at a leader whose processors are contended, in virtual time.
type traffic struct {
	queue *fakeQueue
	began time.Time

	mu              sync.Mutex
	entries, writes int
	total, longest  time.Duration // of the writes
}

// simulate runs each of so many callers for trafficTime, with a seeded source of its own.
func simulate(t *testing.T, callers int, caller func(*traffic, *rand.Rand)) (tr *traffic) {
	synctest.Test(t, func(t *testing.T) {
		d := newDelayedQueue(t, 0)
		tr = &traffic{queue: d, began: time.Now()}
		d.Apply = func(l raft.Log) {
			tr.entries++
			l.Index = uint64(10 + tr.entries)
			time.AfterFunc(batchTime, func() {
				var e trivetpb.Entry
				require.NoError(t, e.UnmarshalVT(l.Data))
				d.Storing([]*raft.Log{&l})
				d.Applied(&l, okResults(len(e.Commands)))
			})
		}
		stop := make(chan struct{})
		defer close(stop)
		go d.Dispatch(stop)
		var wg sync.WaitGroup
		for i := range callers {
			wg.Go(func() {
				for r := rand.New(rand.NewPCG(1, uint64(i))); time.Since(tr.began) < trafficTime; {
					caller(tr, r)
				}
			})
		}
		wg.Wait()
		time.Sleep(time.Second) // for writes that nobody waits for
	})
	return tr
}

// write writes, and waits for the answer.
func (tr *traffic) write() {
	began := time.Now()
	p, _ := tr.queue.submit(commandsOf(1, 10), false)
	<-p.done
	tr.mu.Lock()
	defer tr.mu.Unlock()
	took := time.Since(began)
	tr.writes, tr.total, tr.longest = tr.writes+1, tr.total+took, max(tr.longest, took)
}

func (tr *traffic) perEntry() float64   { return float64(tr.writes) / float64(tr.entries) }
func (tr *traffic) mean() time.Duration { return tr.total / time.Duration(tr.writes) }

// around returns a time that is distributed exponentially.
func around(r *rand.Rand, mean time.Duration) time.Duration {
	return time.Duration(r.ExpFloat64() * float64(mean))
}

// Callers share a process that gets the processor in one millisecond of three, by chance. So they are often late together.
func TestCallersThatAreLateTogetherStayInOneEntry(t *testing.T) {
	const callers = 16
	tr := simulate(t, callers, func(tr *traffic, r *rand.Rand) {
		tr.write()
		time.Sleep(around(r, batchTime/10))
		for rand.New(rand.NewPCG(2, uint64(time.Since(tr.began)/time.Millisecond))).IntN(3) > 0 {
			time.Sleep(time.Millisecond)
		}
	})
	require.Greater(t, tr.perEntry(), callers-1.0)
}

// Callers that are away for times of their own, longer than a batch takes, are no loop, although all of them are present now and then. To
// wait for the slowest of them would make each write take two and a half batches' time or more.
func TestCallersWithWorkOfTheirOwnAreNotKeptTogether(t *testing.T) {
	for name, away := range map[string]func(*rand.Rand) time.Duration{
		"exponential": func(r *rand.Rand) time.Duration { return around(r, batchTime*3/2) },
		"uniform":     func(r *rand.Rand) time.Duration { return time.Duration(r.Int64N(int64(4 * batchTime))) },
	} {
		tr := simulate(t, loopCallers, func(tr *traffic, r *rand.Rand) {
			tr.write()
			time.Sleep(away(r))
		})
		require.Less(t, tr.mean(), batchTime*23/10, name)
		require.LessOrEqual(t, tr.longest, 2*batchTime+delayMost, name)
	}
}

// A caller that always comes just after the wait has ended is present when the batch completes. That does not make the wait pay.
func TestOneSlowCallerDoesNotSetThePaceOfALoop(t *testing.T) {
	var slowOne atomic.Pointer[rand.Rand]
	tr := simulate(t, 2*loopCallers, func(tr *traffic, r *rand.Rand) {
		tr.write()
		time.Sleep(around(r, batchTime/50))
		if slowOne.CompareAndSwap(nil, r); slowOne.Load() == r {
			time.Sleep(delayPause + batchTime/5)
		}
	})
	require.Less(t, tr.mean(), 2*batchTime)
}

// A write that comes at a random time waits for half a batch on average, and then takes one.
func TestWritesAtRandomTimesAreHardlyHeld(t *testing.T) {
	for _, every := range []time.Duration{2 * batchTime, batchTime / 2, batchTime / 3, batchTime / 10} {
		tr := simulate(t, 1, func(tr *traffic, r *rand.Rand) {
			go tr.write()
			time.Sleep(around(r, every))
		})
		require.Less(t, tr.mean(), batchTime*17/10, every)
	}
}

package client

import "time"

// A batch of writes costs the nodes as much as some dozens of calls, however few calls it has,
// because every member writes and syncs it. And callers that mostly read will write sooner or
// later. So if there are both, the batcher pauses between two batches of writes, to include the
// writes of callers whose reads complete meanwhile. Without pauses, 64 callers with one write to
// nine reads had seven calls in a batch of writes, and those batches took most of the nodes' time.
//
// The waiting writes pay for this. If writes come at random times and cost nothing but time, a
// pause of half a batch makes a write take a sixth longer (1.75 times as long as a batch takes,
// instead of 1.5), for a third fewer batches. So a pause ends as soon as half of all the writes
// that may come are waiting, and pauses become rare if they bring none.

const (
	// A pause lasts at most 1/writePauseDivisor of the time that the last batch took, and never
	// longer than maxWritePause: compared with a batch that slow, there is little to gain.
	writePauseDivisor = 2
	maxWritePause     = 5 * time.Millisecond
	// A pause is worth its time if it brings one write for every pauseWorth that already waited.
	// After one that is not, the next pauses are skipped: one at first, then twice as many as the
	// last time and one more, up to maxSkippedPauses.
	pauseWorth       = 4
	maxSkippedPauses = 63
)

// writePause is the state of a batcher's pauses. It is guarded by the batcher's mu.
type writePause struct {
	// enough is how many waiting calls end the current pause, by closing end; 0 if there is no
	// pause.
	enough int
	end    chan struct{}
	// skip is how many pauses to skip after one that was not worth its time; skipsLeft is how many
	// of these are still to come.
	skip, skipsLeft int
}

// pauseAfter waits for writes of callers that are reading, after a batch of this many calls that
// took this long. That batch still counts as in flight meanwhile, as in awaitCallers.
func (br *batcher) pauseAfter(calls int, took time.Duration) {
	if calls == 1 {
		return // after a single call the next batch does not wait anyway
	}
	reading := br.c.reading()
	br.mu.Lock()
	p := &br.pause
	before, enough := br.waiting, (br.waiting+reading)/2
	switch {
	case before == 0 || before >= enough || p.enough > 0 || br.full():
		br.mu.Unlock()
		return
	case p.skipsLeft > 0:
		p.skipsLeft--
		br.mu.Unlock()
		return
	}
	end := make(chan struct{})
	p.enough, p.end = enough, end
	br.mu.Unlock()
	timer := time.NewTimer(min(took/writePauseDivisor, maxWritePause))
	select {
	case <-end:
	case <-timer.C:
	case <-br.c.ctx.Done():
	}
	timer.Stop()
	br.mu.Lock()
	defer br.mu.Unlock()
	if p.end == end { // otherwise another pause has begun since
		p.enough, p.end = 0, nil
	}
	if came := br.waiting - before; came*pauseWorth >= before {
		p.skip = 0
	} else {
		p.skip = min(2*p.skip+1, maxSkippedPauses)
	}
	p.skipsLeft = p.skip
}

// callWaits ends the pause if enough calls wait now. The caller must hold the batcher's mu.
func (p *writePause) callWaits(waiting int, full bool) {
	if p.enough > 0 && (waiting >= p.enough || full) {
		p.enough = 0
		close(p.end)
	}
}

// reading returns the number of reads that are waiting or in flight.
func (c *Client) reading() int {
	n := 0
	for _, br := range c.allBatchers() {
		if br.write {
			continue
		}
		br.mu.Lock()
		n += br.waiting
		for _, b := range br.inFlight {
			n += len(b.calls)
		}
		br.mu.Unlock()
	}
	return n
}

package readindex

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/peer"
)

// poll chooses which voters a member asks in a round (confirm, gather), and how long it waits for them. Each message
// costs CPU at both ends, so a round asks only as many as a quorum needs. Voters that acked the last round come
// first, fastest first, and those that failed or were late come last. A hung voter thus delays only one round.
// Occasionally a round asks all voters, to discover those that have recovered or become faster.
//
// Each lane has its own poll, which only that lane's goroutine uses.
type poll struct {
	order     []*voter // the other voters, in the order they are asked
	responses int      // number of acks in this round
	askedAll  time.Time
	// average is a moving average of the rounds' duration.
	average time.Duration
	timer   *time.Timer // reused; it runs only during a round
}

// voter is another voter's state in the current round.
type voter struct {
	id    string
	state voterState
	place int // sort key for the next round: the order of its ack, or last if it gave none
	call  peer.Call
}

type voterState int

const (
	voterGone   voterState = iota // no longer a voter
	voterIdle                     // not asked
	voterAsked                    // awaiting its response
	voterLate                     // awaiting it for longer than usual
	voterAcked                    // it confirmed the term
	voterFailed                   // it is in another term, or unreachable
)

const (
	// AskAllEvery is how often a round asks all voters.
	AskAllEvery = time.Second
	// MinPollWait is the minimum wait before the remaining voters are asked. Shorter delays are just scheduling
	// noise.
	MinPollWait = 2 * time.Millisecond
)

// begin starts a round with the voters of conf. It leaves out the members whose acks need no request, and returns how
// many of those are voters, and the number of all voters.
func (p *poll) begin(conf raft.Configuration, unasked ...string) (own, voters int) {
	p.responses = 0
	for _, v := range p.order {
		v.state, v.call = voterGone, peer.Call{}
	}
	for _, s := range conf.Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if slices.Contains(unasked, string(s.ID)) {
			own++
		} else if v := p.find(string(s.ID)); v != nil {
			v.state = voterIdle
		} else {
			p.order = append(p.order, &voter{id: string(s.ID), state: voterIdle})
		}
	}
	p.order = slices.DeleteFunc(p.order, func(v *voter) bool { return v.state == voterGone })
	return own, voters
}

func (p *poll) find(id string) *voter {
	for _, v := range p.order {
		if v.id == id {
			return v
		}
	}
	return nil
}

// first returns how many voters to ask initially. need is the number of acks that the round still requires.
func (p *poll) first(need int, now time.Time) int {
	if now.Sub(p.askedAll) < AskAllEvery {
		return min(need, len(p.order))
	}
	p.askedAll = now
	return len(p.order)
}

// wait returns how long to wait for the first voters before asking the rest.
func (p *poll) wait(heartbeat time.Duration) time.Duration {
	return min(max(MinPollWait, 4*p.average), max(MinPollWait, heartbeat/2))
}

// alarm starts or resets the timer.
func (p *poll) alarm(d time.Duration) {
	if p.timer == nil {
		p.timer = time.NewTimer(d)
		return
	}
	p.timer.Reset(d)
}

// acked records a voter's ack.
func (p *poll) acked(v *voter) {
	p.responses++
	v.state, v.place = voterAcked, p.responses
}

// late marks the voters that have yet to respond as late.
func (p *poll) late() {
	for _, v := range p.order {
		if v.state == voterAsked {
			v.state = voterLate
		}
	}
}

// open returns the number of voters that may still ack.
func (p *poll) open() int {
	n := 0
	for _, v := range p.order {
		if v.state != voterAcked && v.state != voterFailed {
			n++
		}
	}
	return n
}

// awaited returns the number of voters that were asked and have yet to respond.
func (p *poll) awaited() (n int) {
	for _, v := range p.order {
		if v.state == voterAsked || v.state == voterLate {
			n++
		}
	}
	return n
}

// missedLastRound reports whether a voter failed or was late in the previous round.
func (p *poll) missedLastRound(v *voter) bool { return v.place >= len(p.order)+2 }

// took adds a round's duration to the average.
func (p *poll) took(d time.Duration) {
	p.average += (d - p.average) / 8
}

// end drops the unanswered requests, and orders the voters for the next round.
func (p *poll) end() {
	p.timer.Stop()
	for _, v := range p.order {
		if v.state == voterAsked || v.state == voterLate {
			v.call.Drop()
		}
		switch v.state {
		case voterAcked:
		case voterLate, voterFailed:
			v.place = len(p.order) + 2
		default:
			v.place = len(p.order) + 1
		}
	}
	slices.SortStableFunc(p.order, func(a, b *voter) int { return cmp.Compare(a.place, b.place) })
}

// PollOrder returns the other voters in the order in which the first lane asks them. It is for simulations, and must
// not be called during a round.
func (rd *Reader) PollOrder() (ids []string) {
	for _, v := range rd.polls[0].order {
		ids = append(ids, v.id)
	}
	return ids
}

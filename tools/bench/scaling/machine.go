package main

import (
	"container/heap"
	"time"
)

// clock runs what is to happen in the order of its time, and skips the time between.
type clock struct {
	now    time.Duration
	events events
	count  int
}

type event struct {
	at    time.Duration
	order int // among events at the same time: the first that was planned
	do    func()
}

type events []event

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].order < e[j].order
}
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(event)) }
func (e *events) Pop() any {
	last := len(*e) - 1
	x := (*e)[last]
	(*e)[last] = event{}
	*e = (*e)[:last]
	return x
}

func (c *clock) after(d time.Duration, do func()) {
	c.count++
	heap.Push(&c.events, event{at: c.now + d, order: c.count, do: do})
}

// run lets time pass until end, or until nothing is left to happen.
func (c *clock) run(end time.Duration) {
	for len(c.events) > 0 && c.events[0].at <= end {
		e := heap.Pop(&c.events).(event)
		c.now = e.at
		e.do()
	}
	c.now = end
}

// places is so many of a thing that does one piece of work at a time: the cores of a host, its disk, or a
// goroutine. What finds no place waits; the first that came is the first to get one.
type places struct {
	clock   *clock
	free    int
	waiting []func(leave func())
	// used is for how long places were taken, all together.
	used time.Duration
}

func newPlaces(c *clock, n int) *places { return &places{clock: c, free: n} }

// enter calls work once there is a place for it. The place is taken until work calls leave.
func (p *places) enter(work func(leave func())) {
	if p.free == 0 {
		p.waiting = append(p.waiting, work)
		return
	}
	p.free--
	p.begin(work)
}

func (p *places) begin(work func(leave func())) {
	began := p.clock.now
	work(func() {
		p.used += p.clock.now - began
		if len(p.waiting) == 0 {
			p.free++
			return
		}
		next := p.waiting[0]
		p.waiting = p.waiting[1:]
		p.begin(next)
	})
}

// take has a place for some time, and calls then after it.
func (p *places) take(d time.Duration, then func()) {
	p.enter(func(leave func()) {
		p.clock.after(d, func() {
			leave()
			then()
		})
	})
}

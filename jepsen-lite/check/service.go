package check

import (
	"time"

	"trivet/jepsen-lite/history"
)

// ServiceBound is how long a service that goes by the Go client may wait, for anything, while a
// majority of the members is well. It is 2 s on a machine that has time, and some more.
const ServiceBound = 5 * time.Second

// Service checks that every call was served, and soon.
func Service(calls []history.Call) *Result {
	r := NewResult("served within " + ServiceBound.String())
	slowest := map[string]time.Duration{}
	for _, c := range calls {
		took := time.Duration(c.Returned - c.Invoked)
		slowest[c.F] = max(slowest[c.F], took)
		switch {
		case c.Type != history.OK:
			r.violated("%s at %s, after %v: %s", c.F, at(c.Invoked), took.Round(time.Millisecond), c.Error)
		case took > ServiceBound:
			r.violated("%s at %s took %v", c.F, at(c.Invoked), took.Round(time.Millisecond))
		}
	}
	for _, f := range []string{"put", "lock", "told"} {
		r.figure("slowest "+f, slowest[f].Round(time.Millisecond))
	}
	return r
}

// Broken judges what faults found that look at a promise themselves.
func Broken(broken []string) *Result {
	r := NewResult("faults: their own checks pass")
	for _, b := range broken {
		r.violated("%s", b)
	}
	return r
}

// Package wallclock bounds the true time by the wall clocks of a majority of voters.
//
// A peer's reading is taken before it arrives, and is advanced by the local monotonic clock, so it errs on the
// early side, by at most its round trip. The lower bound uses the readings as they are, and the upper bound adds
// their round trips. A minority of wrong clocks can widen the interval, but cannot move it off the true time.
package wallclock

// Package wallclock estimates the latest time that the wall clocks of a majority of voters have reached.
//
// A peer's reading is taken before it arrives, and is advanced by the local monotonic clock, so the
// estimate errs on the early side. A minority of clocks that are ahead has no effect.
package wallclock

// Package shed keeps an overloaded queue useful by refusing requests that would miss their deadlines.
//
// When requests arrive faster than a FIFO queue drains, the wait grows until it equals their timeout.
// From then on each request expires while it is being executed, and almost none succeeds. A size limit
// does not prevent that, because the right size depends on the timeout and on the speed of the cluster.
package shed

// Package failover chooses the member for each request, and detects members that fail.
//
// It does no I/O of its own. The client reports what its requests observed (through methods such as Observe,
// Succeeded and Failed), and supplies the health checks. No node is ever excluded: a wrong judgment only
// changes the order in which nodes are tried. See docs/design/client-failover.md.
package failover

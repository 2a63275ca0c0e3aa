// Package load generates open-loop and closed-loop load, and measures what it costs the servers:
// CPU time, memory and messages. It requires Linux.
package load

// Package network is an in-process packet switch between TUN devices: one per member and one for
// the clients. Each directed pair has a rule. The kernel's TCP handles dropped packets as on a real
// network.
//
// It uses a free subnet 198.18.X.0/24 (RFC 2544). Clients have address .1, and members start at
// .11. No device or namespace outlives the process.
//
// Start with switch.go and pair.go.
package network

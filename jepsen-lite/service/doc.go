// Package service imitates a service that depends on Trivet, and measures what it sees during a
// fault. It runs against real processes (package availability) and in virtual time (raftnode's
// TestAvailabilityUnderSingleMemberFaults).
//
// The load is open-loop: a slow response does not delay the next request, so it cannot hide an outage.
package service

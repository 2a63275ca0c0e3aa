// Package availability measures what a service sees while a fault stays in place. Each scenario starts a
// new cluster of real processes, and runs package service's load over every path at the same time.
// The busy scenarios instead load one path at a time, at rates that follow from its measured peak.
package availability

// Package nemesis generates a fault schedule from a seed and runs it against an Environment.
//
// A plan has lanes for processes, links, membership, clocks and disks. Faults are sequential within
// a lane and may overlap across lanes. A lane uses every kind of fault before repeating one, so
// short runs cover them all.
//
// The seed determines the plan, but not leadership or scheduling, so histories differ between runs.
//
// Start with environment.go, then plan.go, kinds.go and run.go.
package nemesis

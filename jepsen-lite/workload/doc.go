// Package workload defines client operations and their checkers. Each worker is a Jepsen process:
// it runs one operation at a time, and continues as a new process after an unknown outcome.
//
// Workloads know only the members' URLs, so they run against any cluster. They use only keys under
// Run.Prefix.
//
// Start with workload.go and worker.go.
package workload

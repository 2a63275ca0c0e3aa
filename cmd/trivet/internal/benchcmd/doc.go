// Package benchcmd implements trivet bench, a load generator that reports throughput and latency.
package benchcmd

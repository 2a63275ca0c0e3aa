// Package nodemetrics exports the state of a member as Prometheus metrics: Raft, the log and the store
// (member.go), queues, indexes and quotas (data.go), and pools (pools.go). Package httpapi adds the
// metrics of requests, and serves /metrics.
//
// # Rules
//
//  1. Nothing is counted here. Each scrape reads the current values from Sources.
//  2. A scrape never waits for the cluster. While a snapshot loads, it omits what requires a view of the store.
//  3. The number of series is bounded. Queues and pools beyond the first hundred are summed under one label.
//  4. Released names and labels never change. docs/metrics.md lists every metric, which a test of httpapi checks.
package nodemetrics

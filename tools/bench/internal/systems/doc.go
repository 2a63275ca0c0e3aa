// Package systems starts the systems under comparison, and opens their clients: Trivet, etcd,
// PostgreSQL and Redis. Servers are child processes on loopback, and sync every acknowledged write.
//
// Writes go to the leader; clients that cannot find it are told where it is. Gets are linearizable
// unless Options.Bounded is set.
package systems

// Package trivettest runs a whole cluster inside a test, for services that use
// Trivet: real members with real disks, each with its HTTP API, over sockets on loopback
// or connections in memory.
//
//	func TestOrders(t *testing.T) {
//		cluster := trivettest.Start(t)
//		orders := NewOrders(cluster.Client())
//		…
//		cluster.Kill(cluster.Leader())
//		…
//	}
//
// The members run the production server code. A test can inject these faults:
//
//   - Kill crashes a member, and Restart starts it again with its data.
//   - Recover loses all members but one and recovers from it, like `trivet recover`.
//   - Pause stalls a member's traffic without closing connections, as if its machine hung.
//     Resume delivers what was held back.
//   - Partition stalls traffic between two groups of members; clients still reach both.
//     Heal ends all partitions and pauses.
//   - Fail refuses, drops, truncates or delays individual requests and responses.
//
// # Virtual time
//
// With InMemory, the cluster and its clients can run in a testing/synctest bubble:
//
//	func TestExpiry(t *testing.T) {
//		synctest.Test(t, func(t *testing.T) {
//			cluster := trivettest.Start(t, trivettest.InMemory())
//			…
//			time.Sleep(time.Minute) // takes about a second of CPU time
//		})
//	}
//
// Tests can then use production timeouts and TTLs without being slow or flaky. Idle virtual time
// still costs CPU for heartbeats. For a TTL of many minutes, configure a shorter one in the test, or
// use Nodes(1) and WithTiming(raftnode.TimingWAN). The cluster must be started and used within one
// bubble, and a goroutine blocked on a real socket stops the clock.
//
// All goroutines, connections and files are released when the test ends.
package trivettest

// Package cluster is the process harness of all tests and benchmarks. A Cluster has Members, and each
// start of a member is a Process. On Linux, no process outlives the program that started it.
//
// It also injects faults. Without root it can kill and pause members and disrupt their streams. With
// root it also injects packet and disk faults.
//
// With root, each member has its own network and mount namespaces. A TUN device connects it to
// package network, and package disk provides its data directory. Clients use one host device,
// jepsenX. All of these disappear with this process and its children, even after a crash.
//
// Without root, peers connect through one forwarder per member, which identifies the caller by its
// Hello. Rules are evaluated for each chunk of data, so they affect established connections. A
// forwarder can also close its connections and listener to make a live member look dead.
//
// A forwarder simulates a partition by withholding data: dials succeed, but the Hello gets no
// response. It simulates packet loss as retransmission delay. Client connections are unaffected.
//
// Start with cluster.go, member.go and process.go. The faults are in links.go, forward.go and root_linux.go.
package cluster

// Package testports reserves TCP ports for tests that need a port while nothing listens on it: to pass it to a
// process, to restart a server, or to have connections refused. A test that keeps its listener open uses port 0
// instead.
//
// Ports come in blocks below the ephemeral range, so the kernel never assigns them. A process reserves a block
// by listening on the sentinel port just below it. The reservation excludes all other tests on the host, and
// cannot outlive the process.
package testports

import (
	"fmt"
	"math/rand/v2"
	"net"
	"syscall"
	"testing"
)

// BlockSize is the number of consecutive ports in a block.
const BlockSize = 20

const (
	firstSentinel = 20000
	blocks        = 450
)

// Block reserves a block until the test ends, and returns its first port.
func Block(t testing.TB) int {
	t.Helper()
	first, release, err := Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return first
}

// Address reserves a loopback HOST:PORT until the test ends.
func Address(t testing.TB) string {
	t.Helper()
	return fmt.Sprint("127.0.0.1:", Block(t))
}

// Reserve is Block for callers without a testing.TB.
func Reserve() (first int, release func(), err error) {
	// The random order makes it unlikely to reuse a block that was just released, whose processes may still be
	// exiting.
	for _, i := range rand.Perm(blocks) {
		first = firstSentinel + i*(BlockSize+1) + 1
		if release, err = reserveAt(first); err == nil {
			return first, release, nil
		}
	}
	return 0, nil, fmt.Errorf("no block of test ports is free: %w", err)
}

func reserveAt(first int) (release func(), err error) {
	sentinel, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", first-1))
	if err != nil {
		return nil, err
	}
	for port := first; port < first+BlockSize; port++ {
		if err := checkFree(port); err != nil {
			sentinel.Close()
			return nil, fmt.Errorf("port %d: %w", port, err)
		}
	}
	return func() { sentinel.Close() }, nil
}

// checkFree returns an error if a program listens on the port. It does not use net.Listen, because a
// child that a parallel test forks would keep that listener open until its exec.
func checkFree(port int) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	defer syscall.Close(fd)
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return err
	}
	return syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port})
}

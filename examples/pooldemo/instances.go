package main

import (
	"context"
	"fmt"
	"net"
	"path/filepath"

	"trivet/internal/testing/procgroup"
)

// address returns the nth instance's address. As on real hosts, all have the same port, unless this
// system has only one loopback address.
func (s *story) address(n int) string {
	own := fmt.Sprintf("127.0.%d.%d:%d", n/250, 2+n%250, s.port+20)
	l, err := net.Listen("tcp", own)
	if err != nil {
		return fmt.Sprintf("127.0.0.1:%d", s.port+20+n)
	}
	l.Close()
	return own
}

// instance starts an instance, which is in the pool a moment later.
func (s *story) instance(ctx context.Context) (*procgroup.Instance, error) {
	s.started++
	in := &procgroup.Instance{Address: s.address(s.started)}
	err := in.Start(ctx, &s.processes, fmt.Sprint("instance-", s.started),
		[]string{filepath.Join(s.bin, "trivet"), "pool", "run", poolName, "--joins", "--address", in.Address, "--endpoints", s.endpoints},
		filepath.Join(s.bin, "serviceb"), "--pool", poolName, "--listen", in.Address, "--trivet", s.endpoints)
	return in, err
}

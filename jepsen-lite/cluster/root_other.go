//go:build !linux

package cluster

import (
	"errors"
	"net/netip"
	"os/exec"

	"trivet/jepsen-lite/nemesis"
)

// Namespaces, TUN devices and this kind of FUSE are Linux's.

type namespace struct{}

func (*namespace) launch(*exec.Cmd) error { return errors.ErrUnsupported }

type memberDisk struct{}

func (*memberDisk) wipe() error { return errors.ErrUnsupported }
func (*memberDisk) Leave(int64) {}

type rooted struct {
	disks map[string]*memberDisk
	space map[string]*namespace
	addr  map[string]netip.Addr
}

const rootAPIPort, rootPeerPort = 7071, 7072

func openRoot([]string, string, bool) (*rooted, error) { return nil, errors.New("Linux is required") }

func (*rooted) close(bool)                                 {}
func (*rooted) environment(*Cluster, *nemesis.Environment) {}

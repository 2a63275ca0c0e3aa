package bareraft

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"trivet/bench/internal/floor"
)

// testDisk holds back a write with "slow" in it until it is told its result.
type testDisk struct {
	content bytes.Buffer
	result  chan error
}

func (d *testDisk) Append(b []byte) error {
	if bytes.Contains(b, []byte("slow")) {
		if err := <-d.result; err != nil {
			return err
		}
	}
	d.content.Write(b)
	return nil
}

// cluster is a leader, whose disk is the first, and two followers.
type cluster struct {
	disks  [3]testDisk
	client *floor.Client
	served chan error
}

func startCluster(t *testing.T) *cluster {
	c := &cluster{served: make(chan error, 1)}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	serve := func(f func(net.Conn)) io.ReadWriter {
		near, far := net.Pipe()
		t.Cleanup(func() { near.Close() })
		running.Go(func() {
			defer far.Close()
			f(far)
		})
		return near
	}
	for i := range c.disks {
		c.disks[i].result = make(chan error)
	}
	leader, err := NewLeader(&c.disks[0],
		serve(func(conn net.Conn) { _ = Follow(conn, &c.disks[1]) }), serve(func(conn net.Conn) { _ = Follow(conn, &c.disks[2]) }))
	require.NoError(t, err)
	t.Cleanup(leader.Close)
	c.client = floor.NewClient(serve(func(conn net.Conn) { c.served <- leader.Serve(conn) }))
	c.client.Close() // its ticks would wait for a mutex, which stops virtual time; a lone caller needs none
	return c
}

// put returns once nothing goes on any more.
func (c *cluster) put(value string) chan error {
	done := make(chan error, 1)
	go func() { done <- c.client.Put(nil, []byte(value)) }()
	synctest.Wait()
	return done
}

func (c *cluster) endWrite(disk int, err error) {
	c.disks[disk].result <- err
	synctest.Wait()
}

func TestAPutWaitsForTheLeadersDiskAndOneOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		done := c.put("slow")
		c.endWrite(1, nil)
		c.endWrite(2, nil)
		require.Empty(t, done)
		c.endWrite(0, nil)
		require.NoError(t, <-done)

		done = c.put("slow")
		c.endWrite(0, nil)
		require.Empty(t, done)
		c.endWrite(2, nil)
		require.NoError(t, <-done)
		c.endWrite(1, nil)
	})
}

func TestEveryDiskGetsEveryPut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		for i := range 2 * keptEntries {
			value := fmt.Sprint("put ", i)
			require.NoError(t, <-c.put(value))
			for i := range c.disks {
				require.True(t, bytes.HasSuffix(c.disks[i].content.Bytes(), []byte(value)))
			}
		}
	})
}

// Otherwise the figures would be those of two copies.
func TestTheLeaderDoesNotGoOnWithoutAFollower(t *testing.T) {
	for _, tt := range []struct {
		behind     int
		disk, want error
	}{{0, errors.New("full"), io.EOF}, {keptEntries, nil, errBehind}} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t)
			done := c.put("slow")
			c.endWrite(0, nil)
			c.endWrite(1, nil)
			require.NoError(t, <-done)
			for range tt.behind {
				require.NoError(t, <-c.put("next"))
			}
			c.endWrite(2, tt.disk)
			require.Error(t, <-c.put("last"))
			require.ErrorIs(t, <-c.served, tt.want)
		})
	}
}

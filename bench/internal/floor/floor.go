// Package floor does no more for a put than any store with three synced copies must: it shows how much of a lone put's time is the machine's.
//
// A leader passes the bytes of a put to two followers, and all three write them to their disks. It answers once its own copy and one other are
// synced. There is no protocol to parse, no election, no checksum and no state, and nothing is ever read back. Each process is one loop of
// blocking system calls, so Go's scheduler has no part in it either. It serves one caller.
//
// A put is its length in four bytes and as many others; its answer is one byte. A follower's answer is eight bytes: how many it has synced.
//
// floor.go has the loops, file.go the writes, socket.go the connections.
package floor

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"
)

// MaxPut is the most bytes of a put, with its length.
const MaxPut = 1 << 20

const lengthBytes, ackBytes = 4, 8

// Put sends a key and a value to a leader, and returns once they are synced. buffer is memory for the message, and is returned for the next call.
func Put(leader io.ReadWriter, buffer, key, value []byte) ([]byte, error) {
	if size := lengthBytes + len(key) + len(value); size > MaxPut {
		return buffer, fmt.Errorf("floor: a put has %d bytes, and may have %d: use a shorter value", size, MaxPut)
	}
	buffer = binary.BigEndian.AppendUint32(buffer[:0], uint32(len(key)+len(value)))
	buffer = append(append(buffer, key...), value...)
	if _, err := leader.Write(buffer); err != nil {
		return buffer, err
	}
	_, err := io.ReadFull(leader, buffer[:1])
	return buffer, err
}

// Follow writes what the leader sends, until that closes the connection.
func Follow(leader Socket, file *File) error {
	buffer, synced := make([]byte, MaxPut), uint64(0)
	for {
		n, err := leader.Read(buffer)
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = file.Append(buffer[:n])
		}
		if err == nil {
			synced += uint64(n)
			_, err = leader.Write(binary.BigEndian.AppendUint64(buffer[:0], synced))
		}
		if err != nil {
			return err
		}
	}
}

// Leader serves one caller after the other.
type Leader struct {
	file      *File
	followers []unix.PollFd
	buffer    []byte
	sent      uint64 // bytes, to each follower
}

// NewLeader returns a leader that writes to the file and to the followers. They stay the caller's to close.
func NewLeader(file *File, followers ...Socket) *Leader {
	l := &Leader{file: file, buffer: make([]byte, MaxPut)}
	for _, s := range followers {
		l.followers = append(l.followers, unix.PollFd{Fd: int32(s), Events: unix.POLLIN})
	}
	return l
}

// Serve answers the puts of a caller. It returns nil once the caller is gone, or has sent what is no put. After an error of the
// disk or of a follower, the Leader must not be used again.
func (l *Leader) Serve(caller Socket) error {
	for {
		put, ok := l.receive(caller)
		if !ok {
			return nil
		}
		if err := l.replicate(put); err != nil {
			return err
		}
		if _, err := caller.Write([]byte{0}); err != nil {
			return nil
		}
	}
}

// receive reads a put, mostly by one system call.
func (l *Leader) receive(caller Socket) (put []byte, ok bool) {
	n, err := io.ReadAtLeast(caller, l.buffer, lengthBytes)
	size := lengthBytes + int(binary.BigEndian.Uint32(l.buffer))
	if err != nil || size > MaxPut || n > size {
		return nil, false
	}
	_, err = io.ReadFull(caller, l.buffer[n:size])
	return l.buffer[:size], err == nil
}

// replicate returns nil once the put is on this disk and on that of a follower.
func (l *Leader) replicate(put []byte) error {
	for _, f := range l.followers {
		if _, err := Socket(f.Fd).Write(put); err != nil {
			return fmt.Errorf("floor: sending to a follower: %w", err)
		}
	}
	l.sent += uint64(len(put))
	if err := l.file.Append(put); err != nil {
		return err
	}
	for synced := uint64(0); synced < l.sent; {
		if _, err := unix.Poll(l.followers, -1); errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil {
			return fmt.Errorf("floor: waiting for the followers: %w", err)
		}
		for _, f := range l.followers {
			if f.Revents == 0 {
				continue
			}
			last, err := lastAck(Socket(f.Fd))
			if err != nil {
				return fmt.Errorf("floor: the answer of a follower: %w", err)
			}
			synced = max(synced, last)
		}
	}
	return nil
}

// lastAck reads the answers that have arrived, and returns the newest. Those of the slower follower may be about earlier puts.
func lastAck(follower Socket) (uint64, error) {
	var acks [16 * ackBytes]byte
	n, err := follower.Read(acks[:])
	if err != nil {
		return 0, err
	}
	end := (n + ackBytes - 1) / ackBytes * ackBytes
	_, err = io.ReadFull(follower, acks[n:end])
	return binary.BigEndian.Uint64(acks[end-ackBytes:]), err
}

// Package floor does no more for puts than pass them on and sync them: it shows how much of their time is the machine's.
//
// A client packs the puts of its callers into batches. A leader sends the bytes of each to its followers, and all write them to their disks.
// It answers once its own copy is synced and, if it has followers, one other. There is no HTTP, no election, no checksum and no state, and
// nothing is ever read back. Each server is one loop of blocking system calls, without Go's network poller and without a hand-over between
// goroutines. It serves one client, and tolerates no fault: a follower that hangs or dies ends the service.
//
// A batch is a length of four bytes, and then that many bytes; its answer is one byte. A follower answers with a number of eight bytes: how
// many bytes it has synced.
//
// client.go makes the batches. floor.go has the servers' loops, file.go the writes (with async.go for package bareraft), socket.go the connections.
package floor

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"
)

const (
	lengthBytes, ackBytes = 4, 8
	// A batch takes no more puts once its message has fullBytes.
	fullBytes  = 1 << 20
	maxMessage = fullBytes + MaxKey + MaxValue
)

// Follow writes what the leader sends, until that closes the connection.
func Follow(leader Socket, file *File) error {
	buffer, synced := make([]byte, maxMessage), uint64(0)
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

// Leader serves one client after the other.
type Leader struct {
	file      *File
	followers []unix.PollFd
	sent      uint64 // bytes, to each follower
}

// NewLeader returns a leader that writes to the file and to the followers. They stay the caller's to close.
func NewLeader(file *File, followers ...Socket) *Leader {
	l := &Leader{file: file}
	for _, s := range followers {
		l.followers = append(l.followers, unix.PollFd{Fd: int32(s), Events: unix.POLLIN})
	}
	return l
}

// Serve answers the batches of a client, as the function Serve does. After an error of the disk or of a follower, the Leader must not be used again.
func (l *Leader) Serve(client Socket) error { return Serve(client, l.replicate) }

// Serve answers each batch of a client once commit has returned nil, which must not keep the bytes. It returns commit's error, or nil once the
// client is gone or has sent what is no batch.
func Serve(client io.ReadWriter, commit func(batch []byte) error) error {
	buffer, answer := make([]byte, maxMessage), []byte{0}
	for {
		batch, ok := receive(client, buffer)
		if !ok {
			return nil
		}
		if err := commit(batch); err != nil {
			return err
		}
		if _, err := client.Write(answer); err != nil {
			return nil
		}
	}
}

// receive reads a batch, mostly by one system call.
func receive(client io.Reader, buffer []byte) (batch []byte, ok bool) {
	n, err := io.ReadAtLeast(client, buffer, lengthBytes)
	size := lengthBytes + int(binary.BigEndian.Uint32(buffer))
	if err != nil || size > maxMessage || n > size {
		return nil, false
	}
	_, err = io.ReadFull(client, buffer[n:size])
	return buffer[:size], err == nil
}

// replicate returns nil once the batch is on this disk and on that of a follower, if there is any.
func (l *Leader) replicate(batch []byte) error {
	for _, f := range l.followers {
		if _, err := Socket(f.Fd).Write(batch); err != nil {
			return fmt.Errorf("floor: sending to a follower: %w", err)
		}
	}
	l.sent += uint64(len(batch))
	if err := l.file.Append(batch); err != nil || len(l.followers) == 0 {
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

// lastAck reads the answers that have arrived, and returns the newest. Those of the slower follower may be about earlier batches.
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

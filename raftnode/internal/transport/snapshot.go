package transport

import (
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/peer"
)

// raft reads a snapshot from the network in its main goroutine, where it can neither vote nor follow a new leader until the
// transfer ends. So the snapshot is stored first (Transport.Receive), and raft gets the request without its data.

// StallFactor multiplies the RPC timeout for transfers that are expensive to repeat, such as snapshots. TCP can
// pause for seconds on a lossy link.
const StallFactor = 4

// InstallSnapshot sends a snapshot to a follower. It logs only successes, because raft retries and logs
// failures itself.
func (t *Transport) InstallSnapshot(id raft.ServerID, _ raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := t.awaitStart(); err != nil {
		return err
	}
	r := t.begin(id, req.Term)
	defer r.end()
	if err := t.sendSnapshot(r, req, resp, data); err != nil {
		r.failed(err)
		// The same fault may have silenced the idle stream for entries, which would then cost a timeout of its own.
		if idle := t.appends.swap(id, nil); idle != nil {
			idle.Close()
		}
		return err
	}
	if resp.Success {
		t.logger.Info("sent a snapshot", "to", string(id), "index", req.LastLogIndex, "bytes", req.Size, "took", time.Since(r.began).Round(time.Millisecond))
	}
	return nil
}

func (t *Transport) sendSnapshot(r call, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	conn, err := t.dialForSnapshot(r, req.LastLogIndex)
	if err != nil {
		return err
	}
	defer conn.Close()
	r.update(func(f *follower) { *f = follower{heard: time.Now(), base: req.LastLogIndex} })
	conn.OnNotice = r.advanced
	return exchangeSnapshot(conn, req, resp, data)
}

// dialForSnapshot opens a stream for a snapshot. Like AppendEntries, it retries to avoid raft's long backoff,
// but only while the snapshot is still the latest.
func (t *Transport) dialForSnapshot(r call, index uint64) (*peer.Exchange, error) {
	for {
		conn, err := peer.RaftStreams{Port: t.appends.port}.DialSnapshot(string(r.id), t.appends.timeout, StallFactor*t.appends.timeout)
		if err == nil {
			return conn, nil
		}
		r.failed(err)
		if latest, _ := t.log.SnapshotEnd(); latest != index || !r.pause() {
			return nil, err
		}
	}
}

// ErrSnapshotNotNeeded aborts a snapshot installation before it changes anything. raft logs it as a failure.
var ErrSnapshotNotNeeded = errors.New("it is not needed: this member already has all its entries")

var errSuperseded = errors.New("a later transfer has replaced this one")

// reception is a snapshot that is being received or installed. There is one at a time: a later snapshot aborts
// the earlier.
type reception struct {
	data *io.PipeReader
	done chan struct{}
}

// receiveSnapshot makes raft install a leader's snapshot, unless this member already has its entries. It
// returns once it has responded.
func (t *Transport) receiveSnapshot(rpc raft.RPC, req *raft.InstallSnapshotRequest) {
	data, arriving := io.Pipe() // unlike the connection, a pipe can be closed to abort the transfer
	consumed := make(chan struct{})
	go func() {
		defer close(consumed)
		_, err := io.Copy(arriving, rpc.Reader)
		arriving.CloseWithError(err)
		_, _ = io.Copy(io.Discard, rpc.Reader) // drain the rest, which raft's transport would decode as a request; an error closes the connection
	}()
	resp, err := t.install(req, data)
	data.Close()
	<-consumed
	rpc.Respond(resp, err)
}

func (t *Transport) install(req *raft.InstallSnapshotRequest, data *io.PipeReader) (*raft.InstallSnapshotResponse, error) {
	if err := t.awaitStart(); err != nil {
		return nil, err
	}
	decision := &snapshotDecision{t: t, req: req}
	lacks := t.lacks(req)
	if lacks {
		mine := &reception{data, make(chan struct{})}
		defer close(mine.done)
		if earlier := t.reception.Swap(mine); earlier != nil {
			earlier.data.Close()
			<-earlier.done
		}
	}
	if lacks && t.lacks(req) { // check again, because the earlier snapshot may have been installed
		t.logger.Info("receiving a snapshot: the leader's log does not go back far enough", "from", string(req.ID), "index", req.LastLogIndex, "bytes", req.Size)
		release, err := t.Receive(req, data)
		if errors.Is(err, io.ErrClosedPipe) {
			err = errSuperseded
		}
		if err != nil {
			t.logger.Warn("cannot receive a snapshot; the leader will send it again", "from", string(req.ID), "error", err)
			return nil, err
		}
		defer release()
		decision.stored = true
	}

	empty, reply := *req, make(chan raft.RPCResponse, 1)
	empty.Size = 0
	select {
	case t.Out <- raft.RPC{Command: &empty, Reader: decision, RespChan: reply}:
	case <-t.Stop:
		return nil, raft.ErrTransportShutdown
	}
	select {
	case response := <-reply:
		resp := response.Response.(*raft.InstallSnapshotResponse)
		if errors.Is(response.Error, ErrSnapshotNotNeeded) {
			response.Error = t.log.AwaitSynced(req.LastLogIndex)
			resp.Success = response.Error == nil
		}
		return resp, response.Error
	case <-t.Stop:
		return nil, raft.ErrTransportShutdown
	}
}

// lacks reports whether a snapshot is from the current or a later term and has entries that this member lacks,
// so that it is worth storing. snapshotDecision makes the final decision.
func (t *Transport) lacks(req *raft.InstallSnapshotRequest) bool {
	if req.Term < t.stable.CurrentTerm() {
		return false
	}
	has, err := t.has(req.LastLogIndex, req.LastLogTerm)
	return !has && err == nil
}

// snapshotDecision is the reader that raft gets in place of a snapshot's data. Read returns io.EOF if the
// snapshot is to be installed, and otherwise an error. It runs on raft's main goroutine, so no other message
// can advance the member between the decision and the installation.
type snapshotDecision struct {
	t      *Transport
	req    *raft.InstallSnapshotRequest
	stored bool
	result error
}

func (d *snapshotDecision) Read([]byte) (int, error) {
	if d.result == nil {
		d.result = d.decide()
	}
	return 0, d.result
}

func (d *snapshotDecision) decide() error {
	if d.req.Term < d.t.stable.CurrentTerm() {
		return errSuperseded // raft has already refused the request for its old term
	}
	switch has, err := d.t.has(d.req.LastLogIndex, d.req.LastLogTerm); {
	case err != nil:
		return err
	case has:
		return ErrSnapshotNotNeeded
	case !d.stored:
		return errors.New("the snapshot was not stored")
	}
	return io.EOF
}

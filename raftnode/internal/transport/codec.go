package transport

import (
	"bufio"
	"errors"
	"io"
	"net"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/peer"
)

// frameCodec encodes requests as protobuf frames, with generated code. raft's own encoding uses reflection and
// field names, which accounts for a tenth of a small entry's cost.
type frameCodec struct{ frames *peer.Frames }

func (c frameCodec) send(req *raft.AppendEntriesRequest) error {
	m := &trivetpb.AppendRequest{
		Term: req.Term, PrevIndex: req.PrevLogEntry, PrevTerm: req.PrevLogTerm, CommitIndex: req.LeaderCommitIndex,
		Entries: make([]*trivetpb.AppendEntry, len(req.Entries)),
	}
	for i, l := range req.Entries {
		m.Entries[i] = &trivetpb.AppendEntry{Index: l.Index, Term: l.Term, Type: uint32(l.Type), Data: l.Data, Extensions: l.Extensions}
		if !l.AppendedAt.IsZero() {
			m.Entries[i].AppendedUnixNano = l.AppendedAt.UnixNano()
		}
	}
	return c.frames.Write(m)
}

// receive fails if the connection does, or if the follower returned an error.
func (c frameCodec) receive(resp *raft.AppendEntriesResponse) error {
	var m trivetpb.AppendReply
	if err := c.frames.Read(&m); err != nil {
		return err
	}
	if m.Error != "" {
		return errors.New(m.Error)
	}
	*resp = raft.AppendEntriesResponse{Term: m.Term, LastLog: m.LastIndex, Success: m.Success, NoRetryBackoff: m.NoRetryBackoff}
	return nil
}

// receiveRequest decodes what send has written. leader is the sender's ID.
func (c frameCodec) receiveRequest(leader []byte) (*raft.AppendEntriesRequest, error) {
	var m trivetpb.AppendRequest
	if err := c.frames.Read(&m); err != nil {
		return nil, err
	}
	req := &raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: leader, Addr: leader,
		Term: m.Term, PrevLogEntry: m.PrevIndex, PrevLogTerm: m.PrevTerm, LeaderCommitIndex: m.CommitIndex,
	}
	for _, e := range m.Entries {
		l := &raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(e.Type), Data: e.Data, Extensions: e.Extensions}
		if e.AppendedUnixNano != 0 {
			l.AppendedAt = time.Unix(0, e.AppendedUnixNano).UTC()
		}
		req.Entries = append(req.Entries, l)
	}
	return req, nil
}

// sendReply encodes what receive reads.
func (c frameCodec) sendReply(resp *raft.AppendEntriesResponse, err error) error {
	if err != nil {
		return c.frames.Write(&trivetpb.AppendReply{Error: err.Error()})
	}
	return c.frames.Write(&trivetpb.AppendReply{Term: resp.Term, LastIndex: resp.LastLog, Success: resp.Success, NoRetryBackoff: resp.NoRetryBackoff})
}

// rpcInstallSnapshot is the type byte that raft's transport sends before a snapshot.
const rpcInstallSnapshot = 2

// exchangeSnapshot sends a snapshot as raft's own transport would, in MessagePack, and reads the response.
func exchangeSnapshot(conn net.Conn, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	w := bufio.NewWriterSize(conn, 64<<10)
	w.WriteByte(rpcInstallSnapshot) // Flush reports any error
	if err := codec.NewEncoder(w, &codec.MsgpackHandle{}).Encode(req); err != nil {
		return err
	}
	if _, err := io.CopyN(w, data, req.Size); err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}
	dec := codec.NewDecoder(bufio.NewReader(conn), &codec.MsgpackHandle{})
	var failure string
	if err := dec.Decode(&failure); err != nil {
		return err
	}
	if failure != "" {
		return errors.New(failure)
	}
	return dec.Decode(resp)
}

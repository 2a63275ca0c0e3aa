package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"mime"
	"net/http"
	"os"
	"strings"
	"time"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/memlimit"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// Restoring a snapshot.
//
// The file goes through the log, like every change of the state. It is sent in chunks, which each member stages
// beside its state, and then a commit replaces the state with the staged file in one step. The members check
// the file again before that. Until the commit, any failure leaves the state as it was.
//
// Each chunk has its offset in the file. So if a chunk's result is lost in a leader change, the chunk can
// safely be retried.

const (
	// restoreChunk is the size of the part of the file that one command carries.
	restoreChunk = 1 << 20
	// restorePiece bytes of the body must arrive within restorePieceTimeout; the total time is unlimited. After
	// half that timeout, a partial chunk is sent, because members discard an upload one minute after its last
	// chunk.
	restorePiece        = 64 << 10
	restorePieceTimeout = 30 * time.Second
	// restorePause is the pause before a chunk is sent again.
	restorePause = 100 * time.Millisecond
	// restoreLevelPause is the polling interval while waiting for the file's feature level.
	restoreLevelPause = 20 * time.Millisecond
	// restoreCommitTimeout is the longest time for the commit, in which the members verify and
	// decode the whole file. It grows by a second for every restoreBytesPerSecond of data.
	restoreCommitTimeout  = 2 * time.Minute
	restoreBytesPerSecond = 8 << 20
	// restoreAbortTimeout limits the attempt to discard a failed upload. If that fails, the upload expires
	// later.
	restoreAbortTimeout = 5 * time.Second
)

// upload is a snapshot file that is being sent to the log.
type upload struct {
	c *call
	// id distinguishes this upload's chunks from those of others.
	id uint64
	// size is the number of bytes that have been staged, or may have been.
	size int64
	// sent is the time at which the last chunk was staged.
	sent time.Time
	// info describes the contents of the file.
	info *store.SnapshotInfo
	// room limits the size of the file.
	room raftnode.RestoreRoom
}

// putSnapshot serves PUT /v1/snapshot.
func (s *Server) putSnapshot(c *call) *trivetpb.Problem {
	if p := c.refuseIdentityAndGuards(); p != nil {
		return p
	}
	if p := request.NoPrecondition(c.r.Header); p != nil {
		return p
	}
	if p := snapshotType(c.r.Header); p != nil {
		return p
	}
	if c.r.ContentLength > s.cfg.MaxRestoreBytes {
		return snapshotTooLarge(s.cfg.MaxRestoreBytes)
	}
	if !s.restores.Take(c.name(), 1) {
		return c.overloaded(refusedRestores, "a restore is already in progress on this member")
	}
	defer s.restores.Release(c.name(), 1)
	u := &upload{c: c, id: randomID(), sent: time.Now()}
	result, p := u.restore()
	// Restart the write deadline, which the upload may have used up.
	c.setWriteDeadline(time.Now().Add(s.cfg.WriteTimeout))
	if p != nil {
		return p
	}
	c.revision = result.Revision
	c.audit().describe(slog.Uint64("new_revision", result.Revision))
	b := encode.AppendNumber(nil, `{"revision":`, result.Revision)
	b = encode.AppendNumber(b, `,"keys":`, u.info.Keys)
	b = encode.AppendNumber(b, `,"bytes":`, u.info.Bytes)
	b = encode.AppendNumber(b, `,"leases":`, u.info.Leases)
	c.respond(http.StatusOK, media.JSON, append(b, '}', '\n'))
	return nil
}

// snapshotType refuses a body whose headers say that it is not a plain file.
func snapshotType(h http.Header) *trivetpb.Problem {
	if given := h.Get("Content-Type"); given != "" {
		name, _, err := mime.ParseMediaType(given)
		if err != nil || name != media.OctetStream {
			return request.UnsupportedMediaType("the Content-Type %s is not supported here, only %s or none (curl -T sends none)", strictjson.Shown(given), media.OctetStream)
		}
	}
	if enc := h.Get("Content-Encoding"); enc != "" && enc != "identity" {
		return request.UnsupportedMediaType("the body's Content-Encoding %s is not supported", strictjson.Shown(enc))
	}
	return nil
}

func snapshotTooLarge(limit int64) *trivetpb.Problem {
	return request.TooLarge(int(limit), "the snapshot has more than %d bytes", limit)
}

// randomID returns a random number from 1 to 2^53-1.
func randomID() uint64 {
	var b [8]byte
	for {
		_, _ = rand.Read(b[:]) // never fails
		if id := binary.BigEndian.Uint64(b[:]) & request.MaxNumber; id != 0 {
			return id
		}
	}
}

// restore stages the file and then commits it. If it fails before the commit, the state is
// unchanged.
func (u *upload) restore() (*trivetpb.Result, *trivetpb.Problem) {
	if p := u.stage(); p != nil {
		u.c.abandonBody()
		u.abort()
		p = &trivetpb.Problem{Code: p.Code, Detail: p.Detail, Limit: p.Limit}
		return nil, p
	}
	u.describeRestore()
	return u.commit()
}

// stage sends the chunks, and checks the file at the same time. The last chunk waits for the result
// of the check, so no invalid file is ever staged completely, and nothing is proposed of an invalid
// file that fits into one chunk.
func (u *upload) stage() *trivetpb.Problem {
	if p := u.c.reserveBytes(restoreChunk); p != nil {
		return p
	}
	r, w := io.Pipe()
	var verdict error
	wait := inParallel(func() {
		defer r.Close()
		if u.info, verdict = u.c.srv.node.Store().CheckBackup(r, memlimit.Max()); verdict == nil {
			// The check must read to the end of the file. If it stopped early, this reads the rest,
			// so that the writer is not blocked.
			_, verdict = io.Copy(io.Discard, r)
		}
	})
	last, p := u.stageChunks(w)
	if p != nil {
		w.CloseWithError(errors.New("the upload has ended"))
	} else {
		w.Close()
	}
	wait()
	if p == nil && verdict == nil {
		p = u.room.Check(u.info.FileBytes, u.info.HeapBytes)
	}
	if p == nil && verdict == nil && len(last) > 0 {
		p = u.sendChunk(last)
	}
	var refused *trivetpb.Problem
	switch {
	case errors.As(verdict, &refused):
		return refused
	case errors.Is(verdict, store.ErrSnapshotCorrupt), errors.Is(verdict, store.ErrSnapshotVersion):
		return notASnapshot(verdict)
	case p == nil && verdict != nil:
		return u.c.srv.problemOf(verdict, false)
	}
	return p
}

// stageChunks sends all chunks of the body but the last, which it returns. The last chunk is empty if the
// body's length was unknown and the body ended after a full chunk. Nothing is proposed if the body does not
// begin like a snapshot. A file that is too large for the cluster is still verified, but not sent, so that the
// error can state the resources that it needs.
func (u *upload) stageChunks(verify *io.PipeWriter) (last []byte, _ *trivetpb.Problem) {
	for size := int64(0); ; {
		chunk, whole, p := u.read()
		if p != nil {
			return nil, p
		}
		if size == 0 {
			header, err := store.ReadSnapshotHeader(bytes.NewReader(chunk))
			if err != nil {
				return nil, notASnapshot(err)
			}
			if p := u.prepare(header); p != nil {
				return nil, p
			}
		}
		size += int64(len(chunk))
		known := max(size, u.c.r.ContentLength)
		if limit := u.c.srv.cfg.MaxRestoreBytes; known > limit {
			return nil, snapshotTooLarge(limit)
		}
		if _, err := verify.Write(chunk); err != nil {
			return nil, request.Invalid("the snapshot is corrupt") // replaced by the result of the check, which says why
		}
		if whole || size == u.c.r.ContentLength {
			u.c.setReadDeadline(time.Time{})
			return chunk, nil
		}
		if u.room.Check(uint64(known), 0) != nil {
			continue
		}
		if p := u.sendChunk(chunk); p != nil {
			return nil, p
		}
	}
}

// prepare determines the size limits of the restore.
//
// It also waits until the cluster has the file's feature level. The check of the file uses the cluster's
// settings, which a member that has just started does not know yet, and a new cluster needs a few seconds to
// reach the level of its version. Many new clusters begin with a backup of the same version, so it is worth
// waiting. If the level is not reached in time, the check reports what is missing.
func (u *upload) prepare(file *trivetpb.SnapshotHeader) *trivetpb.Problem {
	s := u.c.srv
	u.c.setReadDeadline(time.Time{}) // this wait must not count against the body's deadline
	ctx, cancel := context.WithTimeout(u.c.r.Context(), u.c.query.Timeout)
	defer cancel()
	defer context.AfterFunc(s.life, cancel)()
	_, err := s.node.AwaitRead(ctx, raftnode.ReadOptions{})
	if err == nil {
		u.room, err = s.node.PrepareRestore(ctx, file)
	}
	data, level := s.node.Store(), file.GetSettings().GetLevel()
	if hold := s.node.Status().HoldLevel; err == nil && level <= cmp.Or(hold, data.KnownLevel()) {
		look := time.NewTicker(restoreLevelPause)
		defer look.Stop()
		for data.Level() < level && ctx.Err() == nil {
			select {
			case <-ctx.Done():
			case <-look.C:
			}
		}
	}
	switch {
	case s.life.Err() != nil:
		return &trivetpb.Problem{Code: trivetpb.Code_DRAINING}
	case err != nil:
		return s.problemOf(err, false)
	}
	return s.gate.AwaitLevel(ctx, store.MinLevel, "restores")
}

// notASnapshot returns a problem with the store's description of what is wrong with the file.
func notASnapshot(err error) *trivetpb.Problem {
	return request.Invalid("%s", strings.TrimPrefix(err.Error(), "store: "))
}

// read returns the next chunk of the body, and whether it is the last. A chunk is shorter than
// restoreChunk if the body ends or arrives slowly.
func (u *upload) read() (chunk []byte, last bool, _ *trivetpb.Problem) {
	c := u.c
	timeout := min(c.srv.cfg.BodyTimeout, restorePieceTimeout)
	chunk = make([]byte, 0, restoreChunk)
	if c.isHTTP2() {
		defer c.setReadDeadline(time.Time{}) // an HTTP/2 read deadline ends the stream even while no read is in progress
	}
	for len(chunk) < cap(chunk) {
		end := min(len(chunk)+restorePiece, cap(chunk))
		c.setReadDeadline(time.Now().Add(timeout))
		for len(chunk) < end {
			n, err := c.r.Body.Read(chunk[len(chunk):end])
			chunk = chunk[:len(chunk)+n]
			c.bytesIn += int64(n)
			switch {
			case err == io.EOF:
				return chunk, true, nil
			case errors.Is(err, os.ErrDeadlineExceeded):
				return nil, false, request.Invalid("less than %d bytes of the body arrived within %v", restorePiece, timeout)
			case err != nil:
				return nil, false, c.bodyProblem(err)
			}
		}
		if u.size > 0 && time.Since(u.sent) > timeout/2 {
			break
		}
	}
	return chunk, false, nil
}

// sendChunk stages a chunk, and retries transient failures until the request's timeout.
func (u *upload) sendChunk(chunk []byte) *trivetpb.Problem {
	first := u.size == 0
	command := &trivetpb.Command{Command: &trivetpb.Command_RestoreChunk{RestoreChunk: &trivetpb.RestoreChunk{
		Upload: u.id, Offset: uint64(u.size), Data: chunk,
	}}}
	ctx, cancel := context.WithTimeout(u.c.r.Context(), u.c.query.Timeout)
	defer cancel()
	defer context.AfterFunc(u.c.srv.life, cancel)()
	u.size += int64(len(chunk))
	_, p := u.propose(ctx, command, func(p *trivetpb.Problem) bool {
		switch p.Code {
		case trivetpb.Code_NO_LEADER, trivetpb.Code_TIMEOUT:
			return true
		case trivetpb.Code_OVERLOADED:
			// Do not retry the first chunk, which may have been refused because another upload is in progress.
			return !first
		}
		return false
	})
	if p != nil && u.c.srv.life.Err() != nil {
		p = &trivetpb.Problem{Code: trivetpb.Code_DRAINING}
	}
	u.sent = time.Now()
	return p
}

// commit replaces the state with the staged file. It is retried only if it was certainly not applied, because a
// duplicate would find nothing staged and could not tell why.
func (u *upload) commit() (*trivetpb.Result, *trivetpb.Problem) {
	// Once the commit is proposed, it continues even if the caller disconnects.
	timeout := restoreCommitTimeout + time.Duration(u.info.Bytes/restoreBytesPerSecond)*time.Second
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.c.r.Context()), timeout)
	defer cancel()
	commit := u.newCommit()
	command := &trivetpb.Command{Command: &trivetpb.Command_RestoreCommit{RestoreCommit: commit}}
	result, p := u.propose(ctx, command, func(p *trivetpb.Problem) bool {
		return !p.Unknown && (p.Code == trivetpb.Code_NO_LEADER || p.Code == trivetpb.Code_OVERLOADED)
	})
	if p != nil && !p.Unknown {
		u.abort()
	}
	return result, p
}

// newCommit returns the commit command, with what the state machine needs for a revision jump.
func (u *upload) newCommit() *trivetpb.RestoreCommit {
	s, file := u.c.srv, u.info.Header
	commit := &trivetpb.RestoreCommit{Upload: u.id, Size: uint64(u.size), UnixMicros: uint64(time.Now().UnixMicro())}
	if commit.UnixMicros <= max(file.Revision, file.NextToken) {
		s.cfg.Logger.Warn("the wall clock is behind the backup's revision, so revisions may be issued twice; correct the clock", "revision", file.Revision)
	}
	// A file from an older release does not name its cluster. If that cluster was started with the same command
	// line as this one, its ID equals this cluster's origin, so record that as the source.
	if file.Cluster == "" {
		commit.Source = s.node.Origin()
	}
	return commit
}

// abort makes the members discard what was staged. If it fails, they discard it by themselves after
// a minute.
func (u *upload) abort() {
	if u.size == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.c.r.Context()), restoreAbortTimeout)
	defer cancel()
	_, _ = u.propose(ctx, &trivetpb.Command{Command: &trivetpb.Command_RestoreAbort{RestoreAbort: &trivetpb.RestoreAbort{
		Upload: u.id,
	}}}, func(*trivetpb.Problem) bool { return false })
}

// propose proposes a command, and retries until it succeeds, the callback again returns false for the problem,
// or ctx ends.
func (u *upload) propose(ctx context.Context, command *trivetpb.Command, again func(*trivetpb.Problem) bool) (*trivetpb.Result, *trivetpb.Problem) {
	commands := []*trivetpb.Command{command}
	gate.Sign(u.c.caller, commands)
	for {
		results, p := u.c.srv.gate.CheckLevelAndCommit(ctx, commands)
		if p == nil {
			p = results[0].Problem
		}
		switch {
		case p == nil:
			return results[0], nil
		case !again(p):
			return nil, p
		}
		select {
		case <-ctx.Done():
			return nil, p
		case <-time.After(restorePause):
		}
	}
}

package serve

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/access"
	"trivet/internal/atomicfile"
	"trivet/internal/certs"
	"trivet/internal/dirlock"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// This file adds admin tokens that bypass the API: a new cluster's initial token, whose hash is in the
// certificate directory, and those that trivet token reset writes to the data directory.

// resetFile is the file that trivet token reset creates in a data directory. It contains a token's hash in hex.
const resetFile = "new-admin-token"

// ResetToken writes the hash of a new admin token to a data directory, passes the token's secret to deliver,
// and reports whether the member has added it. If the member has not added an earlier reset's token within
// adoptedWait, that token is replaced.
func ResetToken(ctx context.Context, data string, deliver func(secret string) error) (active bool, err error) {
	if info, err := os.Stat(filepath.Join(data, "member.json")); err != nil || info.IsDir() {
		return false, fmt.Errorf("--data: %s is not a member's data directory: it has no member.json", data)
	}
	unlock, err := lockResets(ctx, data)
	if err != nil {
		return false, err
	}
	defer unlock()
	if !awaitAdopted(ctx, data) && ctx.Err() != nil {
		return false, ctx.Err()
	}
	var random [32]byte
	_, _ = rand.Read(random[:]) // never fails
	secret, hash := access.Secret(random)
	line := hex.EncodeToString(hash[:]) + "\n"
	if err := atomicfile.Write(filepath.Join(data, resetFile), []byte(line), atomicfile.Options{InheritOwner: true}); err != nil {
		return false, err
	}
	if err := deliver(secret); err != nil {
		return false, err
	}
	return awaitAdopted(ctx, data), nil
}

// lockResets serializes the resets of a data directory, so that one reset cannot mistake the confirmation of
// another's token for its own.
func lockResets(ctx context.Context, data string) (unlock func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	unlock, err = dirlock.Lock(ctx, data)
	if err != nil && ctx.Err() != nil {
		return nil, fmt.Errorf("%s is locked, probably by another trivet token reset: retry when it has ended", data)
	}
	return unlock, err
}

// awaitAdopted waits briefly for the member to activate the token from ResetToken, and reports whether
// it did.
func awaitAdopted(ctx context.Context, data string) bool {
	ctx, cancel := context.WithTimeout(ctx, adoptedWait)
	defer cancel()
	look := time.NewTicker(resetPoll)
	defer look.Stop()
	for connect.Exists(filepath.Join(data, resetFile)) {
		select {
		case <-look.C:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

const (
	// adoptedWait is how long a reset waits for the member to add its token. It spans several of the member's
	// polls.
	adoptedWait = 5 * time.Second
	resetPoll   = 50 * time.Millisecond
)

// adoptTokens proposes admin tokens until ctx is done: the initial token, and any that a reset leaves in the
// data directory. first is the initial token's hash from certDir, or nil if there is none. It records the tokens
// in audit, which may be nil.
//
// Once the initial token has been revoked, adoptTokens removes its hash from certDir, so that a cluster that is
// rebuilt with that directory does not accept the token again.
func adoptTokens(ctx context.Context, node *raftnode.Node, certDir *certs.MemberDir, first []byte, data string, log, audit *slog.Logger) {
	added := func(id, from string) {
		if audit != nil {
			audit.Info("admin", "node", node.ID(), "made", "/v1/tokens/"+id, "from", from)
		}
	}
	path := filepath.Join(data, resetFile)
	addReset := func(hash []byte) error {
		id, err := addAdmin(ctx, node, hash, false)
		if err == nil {
			log.Warn("an admin token was added from the data directory", "token", id, "file", path)
			added(id, "trivet token reset")
		}
		return err
	}
	adopted := "" // prevents re-adding a revoked token if the file cannot be removed
	pending := first != nil
	for {
		pause := time.Second
		if node.Store().Level() >= store.MinLevel { // these proposals bypass the gate
			pending = pending && !adoptFirst(ctx, node, first, log, added)
			if tokens := node.Store().APITokens(); first != nil && tokens.Ever() && tokens.Find(access.IDOf(first)) == nil {
				if err := certDir.RemoveFirstToken(first); err != nil {
					log.Warn("the initial admin token is not valid in this cluster, but its hash cannot be removed: delete the file", "error", err)
				} else {
					log.Info("removed the hash of the initial admin token, which is not valid in this cluster", "certs", certDir.Dir)
				}
				first, pending = nil, false
			}
			if err := adoptReset(path, &adopted, addReset); err != nil && ctx.Err() == nil {
				log.Warn("cannot add the token from trivet token reset yet; retrying", "error", err)
			}
		}
		if pending {
			pause = firstTokenPause // a new cluster is unusable until it has this token
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// firstTokenPause is the retry interval for adding the initial token.
const firstTokenPause = 50 * time.Millisecond

// adoptFirst proposes the initial token. It returns true once the cluster has ever had a token.
func adoptFirst(ctx context.Context, node *raftnode.Node, hash []byte, log *slog.Logger, added func(id, from string)) bool {
	if node.Store().APITokens().Ever() {
		return true
	}
	id, err := addAdmin(ctx, node, hash, true)
	var refused *trivetpb.Problem
	switch {
	case err == nil:
		log.Info("added the initial admin token", "token", id)
		added(id, "trivet cert init")
	case errors.As(err, &refused) && refused.Code == trivetpb.Code_PRECONDITION_FAILED: // the cluster already has a token
	default:
		return false // most likely there is no leader yet
	}
	return true
}

// adoptReset adds the token whose hash is in the file at path, if that exists. It then removes the file, which
// tells ResetToken that the token is active.
func adoptReset(path string, adopted *string, add func(hash []byte) error) error {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if string(data) == *adopted {
		return os.Remove(path)
	}
	hash, err := hex.DecodeString(strings.TrimSpace(string(data)))
	if err != nil || len(hash) != 32 {
		return errors.Join(fmt.Errorf("%s is corrupt and was removed: run trivet token reset again", path), os.Remove(path))
	}
	if err := add(hash); err != nil {
		return err
	}
	*adopted = string(data)
	return adoptReset(path, adopted, add) // another reset may have replaced the file meanwhile
}

// addAdmin adds an admin token. It is safe to retry, because the token's ID is derived from its hash.
func addAdmin(ctx context.Context, node *raftnode.Node, hash []byte, first bool) (id string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	results, err := node.Propose(ctx, []*trivetpb.Command{{Command: &trivetpb.Command_TokenCreate{TokenCreate: &trivetpb.TokenCreate{
		Token: &trivetpb.APIToken{Hash: hash, Name: "admin", Admin: true}, First: first,
	}}}})
	if err != nil {
		return "", err
	}
	if p := results[0].Problem; p != nil {
		return "", p
	}
	return access.FormatID(access.IDOf(hash)), nil
}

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
	"trivet/raftnode"
	"trivet/store"
	"trivet/trivetpb"
)

// Admin tokens that do not come through the API: the first one of a new cluster, whose hash lies in the
// members' certificate folders, and those that trivet token reset leaves in a data folder. The node has
// the cluster add them.

// resetFile is the file in a data folder that trivet token reset makes: the hash of a token, in
// hexadecimal digits.
const resetFile = "new-admin-token"

// ResetToken leaves a new admin token in a data folder, and returns its secret.
func ResetToken(data string) (string, error) {
	if info, err := os.Stat(filepath.Join(data, "member.json")); err != nil || info.IsDir() {
		return "", fmt.Errorf("--data: %s is no data folder of a node: it has no member.json", data)
	}
	var random [32]byte
	_, _ = rand.Read(random[:]) // never fails
	secret, hash := access.Secret(random)
	line := hex.EncodeToString(hash[:]) + "\n"
	return secret, atomicfile.Write(filepath.Join(data, resetFile), []byte(line), atomicfile.Options{InheritOwner: true})
}

// AwaitAdopted waits until the node has taken up the token that ResetToken has left, so that the next command
// can show it. It returns false if that does not happen soon.
func AwaitAdopted(ctx context.Context, data string) bool {
	ctx, cancel := context.WithTimeout(ctx, adoptedWait)
	defer cancel()
	look := time.NewTicker(50 * time.Millisecond)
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

// adoptedWait is several times as long as a node takes for that.
const adoptedWait = 5 * time.Second

// adoptTokens has the cluster add admin tokens, until ctx ends: first, the hash of the one that a new
// cluster begins with (nil for none), and those that are left in the data folder.
//
// audit gets a line for each, as for a token that comes through the API; it may be nil.
func adoptTokens(ctx context.Context, node *raftnode.Node, first []byte, data string, log, audit *slog.Logger) {
	added := func(id, from string) {
		if audit != nil {
			audit.Info("admin", "node", node.ID(), "made", "/v1/tokens/"+id, "from", from)
		}
	}
	adopted := "" // of the file, in case that it cannot be removed: the token may be revoked meanwhile
	for {
		pause := time.Second
		// Members of earlier versions would stop at such a command.
		if node.Store().Level() >= store.LevelTokens {
			if first != nil && adoptFirst(ctx, node, first, log, added) {
				first = nil
			}
			if err := adoptReset(ctx, node, filepath.Join(data, resetFile), &adopted, log, added); err != nil && ctx.Err() == nil {
				log.Warn("the token that trivet token reset has made cannot be added yet; trying again", "error", err)
			}
		}
		if first != nil {
			pause = firstTokenPause // somebody waits for it
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// firstTokenPause is between two attempts to add the first token.
const firstTokenPause = 50 * time.Millisecond

// adoptFirst adds the first token. It returns true once the cluster has, or had, a token.
func adoptFirst(ctx context.Context, node *raftnode.Node, hash []byte, log *slog.Logger, added func(id, from string)) bool {
	if node.Store().APITokens().Ever() {
		return true
	}
	id, err := addAdmin(ctx, node, hash, true)
	var refused *trivetpb.Problem
	switch {
	case err == nil:
		log.Info("the cluster begins with an admin token", "token", id)
		added(id, "trivet cert init")
	case errors.As(err, &refused) && refused.Code == trivetpb.Code_PRECONDITION_FAILED: // it has one
	default:
		return false // most likely there is no leader yet
	}
	return true
}

func adoptReset(ctx context.Context, node *raftnode.Node, path string, adopted *string, log *slog.Logger, added func(id, from string)) error {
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
		return errors.Join(fmt.Errorf("%s is damaged, and was removed: run trivet token reset again", path), os.Remove(path))
	}
	id, err := addAdmin(ctx, node, hash, false)
	if err != nil {
		return err
	}
	*adopted = string(data)
	log.Warn("an admin token was added from the data folder", "token", id, "file", path)
	added(id, "trivet token reset")
	return os.Remove(path)
}

// addAdmin adds an admin token. It may be called again: the token's id follows from its hash.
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

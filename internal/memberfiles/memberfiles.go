// Package memberfiles distinguishes the files that a member creates in its data directory from all other files,
// which must never be deleted. Operators leave backups and copies of other data directories there.
package memberfiles

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
)

// own matches the paths that any release creates, including temporary ones.
var own = regexp.MustCompile(`^(LOCK|(members?\.json|token-cache\.json|new-admin-token)(\.tmp(-\d+)?)?` +
	`|\.(member\.json|token-cache\.json|new-admin-token)\.\d+\.part` +
	`|raft(/stable\.db|/log\.db|/wal(/wal-meta\.db(\.tmp)?|/\d{20}-[0-9a-f]{16}\.wal(\.damaged)?)?)?` +
	`|snapshots(/\d+\.tmp|/permTest|/\d+-\d+-\d+(\.tmp)?(/meta\.json|/state\.bin)?)?)$`)

// Foreign returns the relative path of a file or directory under dir that a member did not create, or "" if there is
// none. It ignores lost+found and .DS_Store, which operating systems create.
func Foreign(dir string) (foreign string, err error) {
	err = fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil, path == ".", e.Name() == ".DS_Store", own.MatchString(path):
			return err
		case path == "lost+found" && e.IsDir():
			return fs.SkipDir
		}
		foreign = path
		return fs.SkipAll
	})
	return foreign, err
}

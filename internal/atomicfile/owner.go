package atomicfile

import (
	"io/fs"
	"os"
	"path/filepath"
)

func inheritOwner(file *os.File, dir string) error {
	uid, gid, ok := ownerOf(dir)
	if !ok {
		return nil
	}
	return file.Chown(uid, gid)
}

// InheritOwnerAll assigns everything below dir to the owner of dir, without following symbolic links. It does
// nothing unless the process runs as root.
func InheritOwnerAll(dir string) error {
	uid, gid, ok := ownerOf(dir)
	if !ok {
		return nil
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, uid, gid)
	})
}

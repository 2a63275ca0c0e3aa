package wal

// awaitLateWrites waits until nothing that a process has begun to write to a file of that
// size can still reach it.
//
// A direct write (directio.go) is the kernel's once it was begun. If the disk hangs, it
// outlives its process, however that ended, and would land over what the next process has
// written and acknowledged meanwhile. No lock on the folder tells, as the dead process's are
// gone.
//
// A file that gets shorter gives blocks back, which another file may get. So before that a
// file system has to wait for all direct writes to the file (inode_dio_wait in Linux, which
// says so; ext4, XFS and btrfs call it). So the file is made longer by a block, which takes no
// room, and as long as it was. If the disk hangs still, that waits, as the start would for
// its own writes.
func awaitLateWrites(f segmentFile, size int64) error {
	if err := f.Truncate(size + blockBytes); err != nil {
		return err
	}
	return f.Truncate(size)
}

package wal

// awaitLateWrites waits until no write of an earlier process can still reach a file of the given size.
//
// A direct write (directio.go) belongs to the kernel once it is submitted. On a hung disk it can outlive
// its process, and then overwrite entries that the next process has acknowledged. The directory lock does
// not prevent that, because it ends with its process.
//
// Before a file system shrinks a file, it must wait for all direct writes in flight, because the freed
// blocks may go to another file (inode_dio_wait in Linux, which ext4, XFS and btrfs call). So this extends
// the file by one sparse block and truncates it again. If the disk still hangs, startup blocks here, as it
// would at its first write.
func awaitLateWrites(f segmentFile, size int64) error {
	if err := f.Truncate(size + blockBytes); err != nil {
		return err
	}
	return f.Truncate(size)
}

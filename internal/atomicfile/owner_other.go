//go:build !unix

package atomicfile

func ownerOf(string) (uid, gid int, ok bool) { return 0, 0, false }

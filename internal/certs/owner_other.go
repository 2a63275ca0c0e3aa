//go:build !unix

package certs

import "io/fs"

func ownedByRoot(fs.FileInfo) bool { return false }

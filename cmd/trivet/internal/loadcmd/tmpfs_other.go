//go:build !linux

package loadcmd

func isTmpfs(string) bool { return false }

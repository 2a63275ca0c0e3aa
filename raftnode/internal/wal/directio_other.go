//go:build !linux || !(amd64 || arm64)

package wal

// newDirectIO always fails on this platform.
func newDirectIO(string) (direct, error) { return nil, errNoDirectIO }

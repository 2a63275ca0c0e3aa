package raftconf

// The first feature level (store/level.go) with each part of a configuration.
const (
	// LevelIncarnations is the first level at which configurations record data directory incarnations.
	LevelIncarnations = 1
	// LevelKeys is the first level at which configurations record public keys. Older versions parse
	// an address with a key as having no incarnation.
	LevelKeys = 5
)

package raftconf

// The feature levels (store/level.go) from which configurations may contain incarnations and keys.
const (
	// LevelIncarnations is the first level at which configurations record data directory incarnations.
	LevelIncarnations = 1
	// LevelKeys is the first level at which configurations record public keys. Older versions parse
	// an address with a key as having no incarnation.
	LevelKeys = 5
)

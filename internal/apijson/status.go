package apijson

// Status is the response to GET /v1/status.
type Status struct {
	Node            string      `json:"node"`
	Cluster         string      `json:"cluster"`
	Role            string      `json:"role"`
	Leader          string      `json:"leader"`
	Version         string      `json:"version"`
	Uptime          string      `json:"uptime"`
	StateHash       string      `json:"state_hash"` // hexadecimal: not every parser keeps 64-bit numbers
	Failed          string      `json:"failed,omitempty"`
	Twins           string      `json:"twins,omitempty"`
	Term            uint64      `json:"term"`
	RecoveredFrom   []string    `json:"recovered_from,omitempty"`
	HoldLevel       uint64      `json:"hold_level,omitzero"`
	CommitIndex     uint64      `json:"commit_index"`
	AppliedIndex    uint64      `json:"applied_index"`
	Revision        uint64      `json:"revision"`
	CompactRevision uint64      `json:"compact_revision"`
	Keys            uint64      `json:"keys"`
	Bytes           uint64      `json:"bytes"`
	EvictableBytes  uint64      `json:"evictable_bytes,omitzero"`
	QuotaBytes      uint64      `json:"quota_bytes"`
	ReservedBytes   uint64      `json:"reserved_bytes"`
	Watchers        uint64      `json:"watchers"`
	HeavyUsers      []HeavyUser `json:"heavy_users,omitempty"`
}

// HeavyUser is a token name that holds a large share of a nearly exhausted resource.
type HeavyUser struct {
	Resource string `json:"resource"`
	Name     string `json:"name"` // empty for callers without a token
	Held     uint64 `json:"held"`
	Limit    uint64 `json:"limit"`
}

// Readiness is the response to GET /readyz.
type Readiness struct {
	Ready   bool     `json:"ready"`
	Reasons []string `json:"reasons"`
}

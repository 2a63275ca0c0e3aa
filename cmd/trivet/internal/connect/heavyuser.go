package connect

// HeavyUser is a token name that holds much of a nearly exhausted resource.
type HeavyUser struct {
	Resource string `json:"resource"`
	// Name is empty for callers without a token.
	Name  string `json:"name"`
	Held  uint64 `json:"held"`
	Limit uint64 `json:"limit"`
}

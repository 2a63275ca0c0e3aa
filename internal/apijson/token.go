package apijson

// Rule is an access rule of an API token. Exactly one of the fields before Right is set. Keys64 and Locks64
// carry, in base64, a prefix that is not UTF-8.
type Rule struct {
	Keys    *string `json:"keys,omitempty"`
	Keys64  []byte  `json:"keys64,omitempty"`
	Locks   *string `json:"locks,omitempty"`
	Locks64 []byte  `json:"locks64,omitempty"`
	Pools   *string `json:"pools,omitempty"`
	Pool    *string `json:"pool,omitempty"`
	Indexes *string `json:"indexes,omitempty"`
	Enqueue *string `json:"enqueue,omitempty"`
	Right   string  `json:"right"`
	// All confirms, in a request, that the prefix is meant to be empty.
	All bool `json:"all,omitempty"`
}

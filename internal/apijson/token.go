package apijson

// Rule is an access rule of an API token. Exactly one of the fields before Right is set. Keys64 and Locks64
// carry, in base64, a prefix that is not UTF-8.
type Rule struct {
	Keys    *string `json:"keys,omitzero"`
	Keys64  []byte  `json:"keys64,omitzero"`
	Locks   *string `json:"locks,omitzero"`
	Locks64 []byte  `json:"locks64,omitzero"`
	Pools   *string `json:"pools,omitzero"`
	Pool    *string `json:"pool,omitzero"`
	Indexes *string `json:"indexes,omitzero"`
	Enqueue *string `json:"enqueue,omitzero"`
	Right   string  `json:"right"`
	// All confirms, in a request, that the prefix is meant to be empty.
	All bool `json:"all,omitzero"`
}

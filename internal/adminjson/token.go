package adminjson

// Rule is a rule of an API token. One prefix is set: as text, or as base64 if it is not UTF-8.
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
}

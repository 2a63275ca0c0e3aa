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

// NewRule returns a rule for a prefix of one kind of names. kind is the name of a field, without the suffix 64.
// If it is unknown, the rule has no prefix.
func NewRule(kind, prefix, right string) Rule {
	r := Rule{Right: right}
	switch kind {
	case "keys":
		r.Keys, r.Keys64 = Split(prefix)
	case "locks":
		r.Locks, r.Locks64 = Split(prefix)
	case "pools":
		r.Pools = &prefix
	case "pool":
		r.Pool = &prefix
	case "indexes":
		r.Indexes = &prefix
	case "enqueue":
		r.Enqueue = &prefix
	}
	return r
}

// Target returns the arguments of NewRule. Both are empty unless the rule has exactly one prefix.
func (r Rule) Target() (kind, prefix string) {
	for _, f := range [...]struct {
		kind   string
		text   *string
		binary []byte
	}{
		{"keys", r.Keys, nil}, {"keys", nil, r.Keys64}, {"locks", r.Locks, nil}, {"locks", nil, r.Locks64},
		{"pools", r.Pools, nil}, {"pool", r.Pool, nil}, {"indexes", r.Indexes, nil}, {"enqueue", r.Enqueue, nil},
	} {
		if f.text == nil && f.binary == nil {
			continue
		}
		if kind != "" {
			return "", ""
		}
		kind, prefix = f.kind, Join(f.text, f.binary)
	}
	return kind, prefix
}

// NewToken is the body of POST /v1/tokens. Without a Hash or a Certificate, the member generates a secret.
type NewToken struct {
	Name        *string   `json:"name"`
	Rules       []Rule    `json:"rules,omitempty"`
	Admin       bool      `json:"admin,omitzero"`
	Metrics     bool      `json:"metrics,omitzero"`
	Join        bool      `json:"join,omitzero"`
	TTL         *Duration `json:"ttl,omitzero"`
	Hash        *string   `json:"hash,omitzero"`
	Certificate *string   `json:"certificate,omitzero"`
	Replace     bool      `json:"replace,omitzero"`
}

// Token is an API token. Secret is set only in the response that generated it, and UsedBy only for a join token.
type Token struct {
	Secret      string    `json:"token,omitzero"`
	ID          string    `json:"id"`
	Name        string    `json:"name"`
	Admin       bool      `json:"admin"`
	Metrics     bool      `json:"metrics"`
	Rules       []Rule    `json:"rules"`
	Age         Duration  `json:"age"`
	Remaining   *Duration `json:"remaining,omitzero"`
	Certificate string    `json:"certificate,omitzero"`
	Join        bool      `json:"join,omitzero"`
	UsedBy      *string   `json:"used_by,omitzero"`
}

// Tokens is the response to GET /v1/tokens.
type Tokens struct {
	Revision uint64      `json:"revision"`
	Tokens   List[Token] `json:"tokens"`
}

// Revoked is the response to DELETE /v1/tokens/{id}.
type Revoked struct {
	Revoked bool   `json:"revoked"`
	ID      string `json:"id"`
	Name    string `json:"name"`
}

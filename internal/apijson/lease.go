package apijson

import "time"

// Grant is the body of POST /v1/leases and of POST /v1/sessions.
type Grant struct {
	TTL *Duration `json:"ttl"`
}

// Lease is the response to the grant of a lease or, with Remaining, to its renewal.
type Lease struct {
	ID        uint64    `json:"lease"`
	TTL       Duration  `json:"ttl"`
	Remaining *Duration `json:"remaining,omitzero"`
}

// LeaseInfo is a lease in a list.
type LeaseInfo struct {
	Lease
	ExpiresAt time.Time `json:"expires_at,omitzero"`
	// Deadline is when a real-time TTL ends, unless it is restarted.
	Deadline time.Time `json:"deadline,omitzero"`
	KeyCount uint64    `json:"key_count"`
	Lock     *string   `json:"lock,omitzero"`
	Lock64   []byte    `json:"lock64,omitzero"`
	Pool     string    `json:"pool,omitzero"`
}

// LeaseStatus is the response to GET /v1/leases/{id}. Keys64 has the keys that are not valid UTF-8.
type LeaseStatus struct {
	LeaseInfo
	More   bool         `json:"more"`
	Keys   List[string] `json:"keys"`
	Keys64 List[[]byte] `json:"keys64,omitzero"`
}

// Leases is the response to GET /v1/leases.
type Leases struct {
	Revision uint64          `json:"revision"`
	Leases   List[LeaseInfo] `json:"leases"`
	Next     string          `json:"next,omitzero"`
}

// Session is the response to the opening or renewal of a session.
type Session struct {
	ID  uint64   `json:"session"`
	TTL Duration `json:"ttl"`
}

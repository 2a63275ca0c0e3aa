package apijson

// Cluster is the response to GET /v1/cluster.
type Cluster struct {
	Cluster string   `json:"cluster"`
	Leader  string   `json:"leader"`
	Term    uint64   `json:"term"`
	Members []Member `json:"members"`
}

// Member is a member as the responding member sees it.
type Member struct {
	ID            string    `json:"id"`
	API           string    `json:"api"`
	Peer          string    `json:"peer"`
	Role          string    `json:"role"` // voter or replica
	Leader        bool      `json:"leader"`
	Healthy       bool      `json:"healthy"`
	AppliedIndex  uint64    `json:"applied_index"`
	Lag           *uint64   `json:"lag"`             // null unless the member is healthy
	LastContactMS *int64    `json:"last_contact_ms"` // null if not heard from since the queried member started
	Version       string    `json:"version"`
	Resources     Resources `json:"resources,omitzero"`
	Reason        string    `json:"reason,omitempty"` // why the member is not ready
	Etcd          string    `json:"etcd,omitempty"`
}

// Resources is a member's memory and disk space.
type Resources struct {
	MemoryBytes      uint64 `json:"memory_bytes"`
	MemoryLimitBytes uint64 `json:"memory_limit_bytes"`
	DiskFreeBytes    uint64 `json:"disk_free_bytes"`
	DiskSizeBytes    uint64 `json:"disk_size_bytes"`
	DiskFull         bool   `json:"disk_full,omitzero"`
	DiskStalled      bool   `json:"disk_stalled,omitzero"`
}

// NewMember is the body of POST /v1/cluster/members. The default Role is voter.
type NewMember struct {
	ID          *string `json:"id"`
	Peer        *string `json:"peer"`
	Role        *string `json:"role"`
	Incarnation string  `json:"incarnation,omitzero"`
}

// MemberAdded is the response to POST /v1/cluster/members.
type MemberAdded struct {
	Cluster       string   `json:"cluster"`
	RecoveredFrom []string `json:"recovered_from,omitempty"`
	ID            string   `json:"id"`
	Peer          string   `json:"peer"`
	Role          string   `json:"role"`
	CatchingUp    bool     `json:"catching_up"`
	Changed       bool     `json:"changed"`
	Index         uint64   `json:"index"`
	Members       []Peer   `json:"members"`

	Keys map[string]string `json:"keys,omitempty"`
}

// Peer is a member in the Raft configuration.
type Peer struct {
	ID   string `json:"id"`
	Peer string `json:"peer"`
	Role string `json:"role"`
}

// MemberChanged is the response to the removal, promotion or demotion of a member.
type MemberChanged struct {
	ID            string `json:"id"`
	Changed       bool   `json:"changed"`
	Index         uint64 `json:"index"`
	UnknownMember bool   `json:"unknown_member,omitzero"`
}

// Transfer is the body of POST /v1/cluster/transfer.
type Transfer struct {
	To string `json:"to,omitzero"`
}

// Transferred is the response to POST /v1/cluster/transfer.
type Transferred struct {
	Leader string `json:"leader"`
}

// JoinRequest is the body of POST /v1/join. Member and API are certificate requests in DER.
type JoinRequest struct {
	ID     *string `json:"id"`
	Role   *string `json:"role"`
	Member []byte  `json:"member"`
	API    []byte  `json:"api"`
}

// Admission is the response to POST /v1/join. Its certificates and its key are in DER.
type Admission struct {
	ID     string `json:"id"`
	CA     []byte `json:"ca,omitzero"`
	Member []byte `json:"member,omitzero"`
	API    []byte `json:"api,omitzero"`
	CAKey  []byte `json:"ca_key,omitzero"`
}

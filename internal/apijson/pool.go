package apijson

// PoolSettings is the body of PUT /v1/pools/{pool}.
type PoolSettings struct {
	Partitions *int      `json:"partitions,omitzero"`
	TTL        *Duration `json:"ttl,omitzero"`
	Moves      *int      `json:"moves,omitzero"`
	Settle     *Duration `json:"settle,omitzero"`
	Handover   *Duration `json:"handover,omitzero"`
}

// Pool has the settings and counts of a pool.
type Pool struct {
	Name          string   `json:"name"`
	Partitions    int      `json:"partitions"`
	TTL           Duration `json:"ttl"`
	Moves         int      `json:"moves"`
	Settle        Duration `json:"settle"`
	Handover      Duration `json:"handover"`
	InstanceCount int      `json:"instance_count"`
	Draining      int      `json:"draining"`
	Owned         int      `json:"owned"`
	Releasing     int      `json:"releasing"`
	BalanceIn     Duration `json:"balance_in,omitzero"`
}

// Pools is the response to GET /v1/pools.
type Pools struct {
	Revision uint64     `json:"revision"`
	Pools    List[Pool] `json:"pools"`
}

// PoolStatus is the response to GET /v1/pools/{pool}.
type PoolStatus struct {
	Pool
	Instances List[ListedInstance] `json:"instances"`
	Owners    List[Ownership]      `json:"owners"`
	Followers List[Follower]       `json:"followers"`
}

// Registration is the body of PUT /v1/pools/{pool}/instances/{id}. With a Token, it is a renewal.
type Registration struct {
	Address *string `json:"address,omitzero"`
	Weight  *int    `json:"weight,omitzero"`
	Zone    *string `json:"zone,omitzero"`
	Token   *uint64 `json:"token,omitzero"`
	Replace bool    `json:"replace,omitzero"`
	Drained bool    `json:"drained,omitzero"`
}

// Instance has the fields of every response about an instance.
type Instance struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Weight  int    `json:"weight"`
	Zone    string `json:"zone"`
	State   string `json:"state"`
	Token   uint64 `json:"token"`
	Lease   uint64 `json:"lease"`
}

// ListedInstance is an instance in a PoolStatus.
type ListedInstance struct {
	Instance
	Remaining Duration `json:"remaining"`
	Owned     int      `json:"owned"`
	Releasing int      `json:"releasing"`
}

// InstanceStatus is the response to a GET or PUT of an instance.
type InstanceStatus struct {
	Instance
	TTL            Duration        `json:"ttl"`
	Handover       Duration        `json:"handover"`
	PartitionCount int             `json:"partition_count"`
	Partitions     List[Ownership] `json:"partitions"`
}

// Ownership is the ownership of a partition. A PoolStatus names the owner in Owner, and the response to
// GET /v1/pools/{pool}/owner in Instance and Address.
type Ownership struct {
	Partition int       `json:"partition"`
	Owner     string    `json:"owner,omitzero"`
	Instance  string    `json:"instance,omitzero"`
	Address   *string   `json:"address,omitzero"`
	Token     uint64    `json:"token"`
	State     string    `json:"state"`
	Remaining *Duration `json:"remaining,omitzero"`
}

// NewOwnership returns an Ownership with its state. remaining applies only while it is being released.
func NewOwnership(partition int, owner string, token uint64, releasing bool, remaining Duration) Ownership {
	if releasing {
		return Ownership{Partition: partition, Owner: owner, Token: token, State: "releasing", Remaining: new(remaining)}
	}
	return Ownership{Partition: partition, Owner: owner, Token: token, State: "owned"}
}

// Release is the body of POST /v1/pools/{pool}/release.
type Release struct {
	Partitions []ReleasedPartition `json:"partitions"`
}

// ReleasedPartition is an element of a Release.
type ReleasedPartition struct {
	Partition *int    `json:"partition"`
	Token     *uint64 `json:"token"`
}

// Drain is the response to POST /v1/pools/{pool}/instances/{id}/drain.
type Drain struct {
	ID         string   `json:"id"`
	State      string   `json:"state"`
	Partitions int      `json:"partitions"`
	WaitingFor []string `json:"waiting_for"`
}

// Follower is a follower in a PoolStatus or, with a TTL, the response to its report.
type Follower struct {
	ID       string         `json:"id"`
	Revision uint64         `json:"revision"`
	TTL      Duration       `json:"ttl,omitzero"`
	Down     []DownInstance `json:"down,omitempty"`
}

// DownInstance is a ready instance to which a follower sends no requests.
type DownInstance struct {
	Instance string `json:"instance"`
	Reason   string `json:"reason"`
}

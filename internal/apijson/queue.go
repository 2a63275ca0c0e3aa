package apijson

// Queue is the response to GET /v1/queues/{queue}, which has no name, or a queue in a list, which has no Revision.
type Queue struct {
	Named
	Revision             uint64   `json:"revision,omitzero"`
	Ready                uint64   `json:"ready"`
	InFlight             uint64   `json:"in_flight"`
	Delayed              uint64   `json:"delayed"`
	Dead                 uint64   `json:"dead"`
	Blocked              uint64   `json:"blocked,omitzero"`
	OldestReadySeconds   uint64   `json:"oldest_ready_seconds,omitzero"`
	OldestBlockedSeconds uint64   `json:"oldest_blocked_seconds,omitzero"`
	OldestBlockedGroup   string   `json:"oldest_blocked_group,omitzero"`
	Paused               bool     `json:"paused,omitzero"`
	DeadRetention        Duration `json:"dead_retention,omitzero"`
}

// Queues is the response to GET /v1/queues.
type Queues struct {
	Revision uint64      `json:"revision"`
	Queues   List[Queue] `json:"queues"`
	Next     string      `json:"next,omitzero"`
}

// Receive is the body of POST /v1/queues/{queue}/receive.
type Receive struct {
	Limit        int       `json:"limit"`
	Visibility   *Duration `json:"visibility,omitzero"`
	Wait         *Duration `json:"wait,omitzero"`
	MaxAttempts  int       `json:"max_attempts,omitzero"`
	Ordered      bool      `json:"ordered,omitzero"`
	SkipSuspects bool      `json:"skip_suspects,omitzero"`
}
